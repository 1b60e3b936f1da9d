// Reads the store of a stopped node for an action that needs root afterwards.
#pragma once

#include <functional>
#include <string>

#include "base/result.h"
#include "port/keyed_store.h"

namespace ph::host {

/// Returns the result of `read`, which runs in a child process, because opening the store gives up root
/// (io/stopped_store.h). Call it while the process has one thread.
Result<std::string> read_stopped_store(const std::string& data_dir, uint64_t bytes_max,
                                       const std::function<Result<std::string>(port::KeyedStore&)>& read);

}  // namespace ph::host
