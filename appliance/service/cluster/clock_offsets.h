// ClockOffsets: how far the clock of a peer was ahead of this shard's, at most (docs/subscriptions.md#clocks).
//
// The offset changes when either shard starts, and its earlier value is needed for the times from before. Too great an
// offset only makes a subscription seem older, so a rise replaces the earlier values, and only a fall adds one.
#pragma once

#include "codec/peer/fields.h"

namespace ph::cluster {

struct ClockOffsets {
  static constexpr int64_t kMarginMs = 50;  // saves a write for each measurement
  static constexpr size_t kSpansMax = 8;    // above, the two with the closest offsets are merged

  struct Span {
    uint64_t from_ms = 0;   // applies to later times of the peer's clock; the first span applies to all
    uint64_t ahead_ms = 0;  // signed
    PH_FIELDS(from_ms, ahead_ms)
    int64_t ahead() const { return static_cast<int64_t>(ahead_ms); }
  };

  /// Adds a measurement at a time of the peer's clock. Returns whether the spans have changed.
  bool add(uint64_t peer_ms, int64_t ahead_ms);
  /// Returns the offset for a time of the peer's clock. Needs a measurement.
  int64_t at(uint64_t peer_ms) const;

  std::vector<Span> spans;  // oldest first, with falling offsets
};

}  // namespace ph::cluster
