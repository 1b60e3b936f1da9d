// Compares the two ends of a flow. Pure. Each doubt counts against `missing`, so that number is a lower bound, and an
// alarm always has lost events behind it (docs/README.md).
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "core/tally/verdict.h"
#include "core/tally/view.h"

namespace ph::tally {

/// Time after which a difference is not explained by a tally that is still on its way.
inline constexpr uint64_t kLastingMs = 30'000;

struct Circumstances {
  uint64_t now_ms = 0;
  bool origin_replaced = false;  // a node with its name has appeared since its last tally
  bool adopted_arrived = false;  // relays have brought as many events under their own ids as all origins lack
};

/// Compares the views of one flow, of which the first is that of this node if it has one. Updates `findings`.
Row compare(std::span<const View* const> views, std::vector<Finding>& findings, const Circumstances& circumstances);

}  // namespace ph::tally
