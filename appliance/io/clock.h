// The only file of the house that reads a clock. Everything else is handed an Instant or asks its Loop.
#pragma once

#include <optional>

#include "base/time.h"

namespace ph::io {

/// CLOCK_MONOTONIC: does not count time spent suspended, never jumps.
Instant steady_now();
/// CLOCK_REALTIME in milliseconds: a label that may jump.
WallTime wall_now();
/// Returns the CPU time of the calling thread.
Duration thread_cpu_time();

/// Returns true if the kernel's clock is synchronized with a time server.
bool clock_synchronized();
/// Returns the kernel's time in whole seconds; nullopt unless the kernel confirms that it is synchronized.
std::optional<WallTime> synchronized_now();

}  // namespace ph::io
