// Any text is a valid password file or refused; a parsed file that is written again is the same.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/result.h"
#include "base/saved_text.h"
#include "core/security/user_file.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph::security;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto decoded = ph::decode_text(std::string(text))) static_cast<void>(parse_user_file(*decoded));
  const auto entries = parse_password_file(text);
  if (!entries) return 0;
  std::string again;
  for (const auto& [name, hash] : *entries) again += name + ":" + hash.to_string() + "\n";
  PH_ASSERT(parse_password_file(again).value() == *entries, "a password file comes back");
  return 0;
}
