// Works on the data of a stopped node for an action that needs root afterwards.
#pragma once

#include <functional>
#include <string>

#include "base/result.h"
#include "port/keyed_store.h"

namespace ph::host {

/// Returns the result of `work`, which runs in a child process as the owner of `data_dir` (io/stopped_store.h). Call it
/// while the process has one thread. Errors: store.no_space, and store.failed for all others.
Result<std::string> run_as_node(const std::string& data_dir, uint64_t bytes_max,
                                const std::function<Result<std::string>()>& work);

/// The same with the open store.
Result<std::string> read_stopped_store(const std::string& data_dir, uint64_t bytes_max,
                                       const std::function<Result<std::string>(port::KeyedStore&)>& read);

}  // namespace ph::host
