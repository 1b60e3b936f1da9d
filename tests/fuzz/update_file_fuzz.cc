// Any bytes are a header of an update or an error. The parts of an accepted header have consistent lengths.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "host/update/update_file.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph::update;
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  const auto header = read_header([&rest](std::span<char> into) -> ph::Result<size_t> {
    const size_t count = rest.copy(into.data(), into.size());
    rest.remove_prefix(count);
    return count;
  });
  if (!header) return 0;
  uint64_t bytes = 0;
  for (const Part* part : header->manifest.parts()) {
    uint64_t sum = 0;
    for (size_t i = 0; i < part->chunks.size(); ++i) {
      PH_ASSERT(part->bytes_of(i) > 0 && part->bytes_of(i) <= kChunkMax, "no chunk is empty or too long");
      sum += part->bytes_of(i);
    }
    PH_ASSERT(sum == part->bytes, "the chunks are the part");
    PH_ASSERT(part->blocks.size() * kBlockBytes <= part->payload_bytes(), "the index ends with the chunks");
    bytes += sum;
  }
  PH_ASSERT(header->manifest.payload_bytes() <= bytes, "only zeros are left out");
  PH_ASSERT(header->bytes.size() + rest.size() == size, "the header ends before the chunks");
  return 0;
}
