// Orders the lines of a stream that have arrived at the same moment, such as those of a large file that is found.
//
// A block has whole milliseconds, but Loki sorts by time, and drops equal lines with equal times. So the agent adds a
// millisecond at each multiple of kTimeStride positions, and an output adds the rest of the position as nanoseconds.
#pragma once

#include <cstdint>

#include "base/ids.h"

namespace ph::event {

inline constexpr uint64_t kTimeStride = uint64_t{512} * 1024;

/// A prime, so that lines of one size use all nanoseconds of a millisecond before any repeats.
inline constexpr uint32_t kShiftsOfMillisecond = 999'983;

/// Returns the number from which the nanoseconds of a stream count, so that equal lines of two files get other ones.
uint64_t first_shift(const NodeId& origin, StreamId stream);

/// Returns another stream, chosen by `random`, whose first shift is the same within a millisecond.
///
/// A file has 8,000 equal lines with one time, and the node restarts after 400. The others get a new stream. If its
/// nanoseconds began elsewhere, they could meet those of the first 400, and Loki would drop these lines.
StreamId continuing_stream(const NodeId& origin, StreamId stream, uint64_t random);

}  // namespace ph::event
