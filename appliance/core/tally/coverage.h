// Coverage: the paths on which the events of one upstream of an origin reach the audited receivers. Pure.
//
// The receivers of one upstream share its events, so each of them must be accounted for. The upstreams of one relay
// each get all events, so the best of them is enough.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "core/tally/view.h"

namespace ph::tally {

/// Refers to the views from which it was made.
struct Coverage {
  struct Path {
    const View* view;
    const Received* received;
  };
  struct Step {
    const Hop* hop;
    uint64_t dropped = 0;  // at most so many events of the watermarks
    bool gone = false;     // it was on a path before a node was replaced or removed
    bool last = false;     // it sends to an audited receiver
  };
  std::vector<Path> paths;
  std::vector<const View*> views;      // each once
  std::vector<Step> steps;             // each once; the origin is the first
  std::vector<const Received*> signs;  // those of `paths`; if there are none, those of the upstream
  const Tally* latest = nullptr;
  Bounds bounds;
  std::string gap;          // the reason why a share of the events cannot be followed; empty: none
  std::string untraced;     // the reason for bounds.untraced
  bool relay_gone = false;  // is that reason
  bool shared = false;      // `gap` is a node that gets events, and of which nothing is known
  bool awaits = false;      // a path has no watermark yet

  bool has(const View& view) const;
  /// Returns the watermark that has passed all paths; null if there is none.
  const Watermark* passed() const;
};

/// Prefers paths to the first view. Requires that a view has a tally of this upstream of the origin.
Coverage cover(std::span<const View* const> views, uint64_t upstream);

}  // namespace ph::tally
