// Backoff: the delay before another attempt. It doubles with each failure in a row, and has jitter, so that many nodes
// do not retry at the same time.
#pragma once

#include <algorithm>

#include "base/limits.h"
#include "base/random.h"
#include "base/time.h"

namespace ph {

struct Backoff {
  Duration first = limits::kProbeMin;
  Duration max = limits::kProbeMax;

  /// `failures` includes the present one.
  Duration delay(unsigned failures, Random& random) const {
    Duration wait = first;
    for (unsigned i = 1; i < failures && wait < max; ++i) wait *= 2;
    return random.jitter(std::min(wait, max));
  }
};

}  // namespace ph
