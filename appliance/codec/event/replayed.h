// The mark of stored events that a replay publishes at this node's broker. They have passed its routes before. If they
// entered them again, the route that has stored them would store them a second time.
//
// The mark is in the positions, so that each release can read the queue. No source counts that far.
#pragma once

#include <cstdint>

#include "codec/event/block.h"

namespace ph::event {

inline constexpr uint64_t kFirstReplayedPosition = uint64_t{0xFE} << 56;

inline bool is_replayed_here(const Block& block) {
  return block.hops.empty() && block.id.first >= kFirstReplayedPosition;
}

}  // namespace ph::event
