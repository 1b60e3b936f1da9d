#include "codec/event/time_stride.h"

#include "base/coding.h"
#include "base/hash.h"

namespace ph::event {
namespace {

uint64_t first_bytes(const NodeId& origin) {
  return load_fixed<uint64_t>(origin.bytes().data());
}

}  // namespace

uint64_t first_shift(const NodeId& origin, StreamId stream) {
  return mix_bits(first_bytes(origin) ^ stream.value) / 2;
}

/// Inverts first_shift(), which cannot change: each relay must derive the same nanoseconds.
StreamId continuing_stream(const NodeId& origin, StreamId stream, uint64_t random) {
  constexpr uint64_t kChoices = UINT64_MAX / 2 / kShiftsOfMillisecond;
  const uint64_t shift = random % kChoices * kShiftsOfMillisecond + first_shift(origin, stream) % kShiftsOfMillisecond;
  return StreamId{unmix_bits(shift * 2) ^ first_bytes(origin)};
}

}  // namespace ph::event
