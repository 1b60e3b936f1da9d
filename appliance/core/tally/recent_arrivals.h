// RecentArrivals: the positions of the events of one flow that have arrived in the last seconds. Events overtake
// watermarks, and each such event would hide a missing one, so a flow that never pauses could not be audited without
// them. Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "base/time.h"
#include "codec/event/block.h"
#include "core/tally/tally.h"

namespace ph::tally {

/// An origin counts a new line within this time.
inline constexpr uint64_t kNoticeMs = 2'000;

/// The number of events that have arrived, but that a watermark does not count.
struct Ahead {
  uint64_t least = 0;
  uint64_t most = 0;
  bool bounded = false;      // `most` is known
  bool by_position = false;  // and does not depend on the clock of the origin
  bool close = false;  // it leaves out events of just before the watermark, which the origin may have noticed later
  PH_FIELDS(least, most, bounded, peer::kMayEnd, by_position, close)
};

class RecentArrivals {
 public:
  static constexpr Duration kKept = 30s;
  static constexpr Duration kRunMax = 20ms;  // events of one stream within this time share a run

  void add(const event::EventId& id, uint64_t events, uint64_t accepted_ms, Instant now);
  /// Notes events whose positions are not kept.
  void skip(uint64_t accepted_ms) {
    skipped_ms_ = std::max(skipped_ms_, accepted_ms);
    uncounted_ms_ = std::max(uncounted_ms_, accepted_ms);
  }
  void forget_before(Instant time);
  size_t runs() const { return runs_.size(); }
  Ahead ahead_of(const Watermark& watermark);
  /// Notes that a watermark counts all events for which it has no position.
  void confirm(const Watermark& watermark);

 private:
  /// `events` of the positions [first, last). Other flows or receivers may have the remaining ones.
  struct Run {
    uint64_t stream;
    uint64_t first;
    uint64_t last;
    uint64_t events;
    uint64_t newest_ms;
    Instant began;
    uint64_t counted_at = 0;  // Watermark::sent of the first one that covers it; 0: none does
  };
  std::vector<Run> runs_;
  uint64_t skipped_ms_ = 0;
  uint64_t uncounted_ms_ = 0;  // the same without the runs that a watermark has covered
  uint64_t counted_at_ = 0;    // the highest of those runs
};

}  // namespace ph::tally
