// The texts in the requests of consumers: a position survives its text, and a range lies within its file.
#include <cstdint>
#include <cstdlib>

#include "codec/http/byte_range.h"
#include "service/consumers/call.h"
#include "service/consumers/cluster_position.h"
#include "store/chunk/chunk_record.h"
#include "store/chunk/consumer_backup.h"
#include "store/chunk/position.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ph::ByteView text(reinterpret_cast<const char*>(data), size);
  const ph::chunk::PositionText positions(ph::NodeId{}, "clicks");
  if (const auto position = positions.read(text); position && positions.read(positions.write(*position)) != *position)
    std::abort();
  using ph::consumers::parse_cluster_position;
  if (const auto parts = parse_cluster_position(text);
      parts && parse_cluster_position(ph::consumers::to_text(*parts)) != *parts)
    std::abort();
  if (const auto record = ph::chunk::decode_record({}, text);
      record && ph::chunk::decode_record({}, encode_record(*record)) != record)
    std::abort();
  (void)ph::chunk::decode_consumer_backup(text);
  (void)ph::peer::unpack<ph::consumers::Call>(text);
  (void)ph::peer::unpack<ph::consumers::Batch>(text);
  for (const uint64_t file : {uint64_t{0}, uint64_t{1000}, UINT64_MAX})
    if (const auto range = ph::http::parse_byte_range(text, file);
        range && (range->first > range->last || range->last > file))
      std::abort();
  return 0;
}
