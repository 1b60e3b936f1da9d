// The texts in the requests of consumers: a position survives its text, and a range lies within its file.
#include <cstdint>
#include <cstdlib>

#include "codec/http/byte_range.h"
#include "store/chunk/position.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ph::ByteView text(reinterpret_cast<const char*>(data), size);
  const ph::chunk::PositionText positions(ph::NodeId{}, "clicks");
  if (const auto position = positions.read(text); position && positions.read(positions.write(*position)) != *position)
    std::abort();
  for (const uint64_t file : {uint64_t{0}, uint64_t{1000}, UINT64_MAX})
    if (const auto range = ph::http::parse_byte_range(text, file);
        range && (range->first > range->last || range->last > file))
      std::abort();
  return 0;
}
