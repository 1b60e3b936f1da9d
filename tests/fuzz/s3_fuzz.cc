// The texts that come from a bucket or its user: listings, names of objects, positions and credentials.
#include <cstdint>
#include <string>

#include "base/base64.h"
#include "codec/s3/credentials.h"
#include "codec/s3/documents.h"
#include "core/bucket/position.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ph::ByteView text(reinterpret_cast<const char*>(data), size);
  if (const auto page = ph::s3::parse_listing(text))
    for (const auto& object : page->objects) PH_ASSERT(object.key.size() < size, "a text does not grow");
  if (const auto keys = ph::s3::parse_credentials(std::string(text)))
    PH_ASSERT(!(keys->key_id + keys->token).contains('\r'), "credentials fit into a header field");
  using ph::bucket::Position;
  Position position = Position::parse("b" + ph::security::base64url_encode(text), "c").value_or(Position());
  if (const auto name = ph::bucket::parse_object_name(text)) position.pass(*name);
  PH_ASSERT(Position::parse(position.text("c"), "c").value() == position, "a position survives its text");
  const std::string folder = ph::bucket::category_folder(text.substr(0, 200));
  PH_ASSERT(folder.size() <= 256 && folder.find('/') == folder.size() - 1, "a category is one folder");
  return 0;
}
