// The lanes in which inputs decompress, convert and filter their requests. A request of 121 bytes can take seconds, and
// only its expansion shows that. So each request begins in the first lane, and moves to the next one when it exceeds
// the limits. It then waits only for requests of its own size, and the loop does only work of a few milliseconds.
//
// A server has one request in each lane at a time, which bounds their memory. docs/line_inputs.md has the reasons.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "port/crypto.h"

namespace ph::relay {

struct LaneLimits {
  size_t body_max = 0;   // after decompression
  size_t lines_max = 0;  // before and after the filter
};

/// The last lane has the limits of its input.
inline constexpr std::array<LaneLimits, 3> kLanes = {
    {{32UL << 10, 128UL << 10}, {2UL << 20, 4UL << 20}, {SIZE_MAX, SIZE_MAX}}};
inline constexpr size_t kLastLane = kLanes.size() - 1;

/// One thread for each lane, which all inputs share. Null: the loop does the work, as in the first lane.
using LaneThreads = std::array<port::JobPool*, kLanes.size()>;

}  // namespace ph::relay
