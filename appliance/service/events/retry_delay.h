// Delay before another attempt at a server that failed.
#pragma once

#include <algorithm>

#include "base/limits.h"
#include "base/random.h"

namespace ph::relay {

/// Returns limits::kProbeMin after the first failure, doubled with each further one up to `max`, with jitter.
inline Duration retry_delay(unsigned failures, Duration max, Random& random) {
  Duration wait = limits::kProbeMin;
  for (unsigned i = 1; i < failures && wait < max; ++i) wait *= 2;
  return random.jitter(std::min(wait, max));
}

}  // namespace ph::relay
