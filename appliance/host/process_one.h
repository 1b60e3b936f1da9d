// The duties of process 1 in a container. The kernel drops each signal for which this process has no handler, and makes
// it the parent of all orphans, such as the timers of `posthouse config apply`.
//
// The node runs in a child, so that it keeps the exit status of its own children, and a signal ends it during its
// start.
#pragma once

#include "base/result.h"

namespace ph::host {

/// Returns false unless this is process 1. Otherwise forks, and returns true in the child. The parent passes SIGTERM,
/// SIGINT, SIGHUP and SIGQUIT on, reaps all processes, and exits with the code of the child, or with 128 plus the
/// number of its signal. Call it before other threads start.
Result<bool> leave_process_one();

}  // namespace ph::host
