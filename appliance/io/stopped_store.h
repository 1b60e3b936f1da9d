// The store of a stopped node, for commands that root may start while the node runs as another user.
#pragma once

#include <memory>
#include <string>

#include "base/result.h"
#include "io/level_store.h"

namespace ph::io {

/// Gives up root for the owner of the directory. Does nothing if that does not exist or belongs to root.
Result<> continue_as_owner(const std::string& directory);

/// Opens the store of a stopped node; its lock proves that the node does not run. If root started this process, it
/// continues as the owner of `data_dir`, because the node could not open files of root there. Call it while the process
/// has one thread, and after reading all files that only root can read.
Result<std::unique_ptr<LevelStore>> open_stopped_store(const std::string& data_dir);

/// Completes spools and chunks from the journal of a damaged store. After a power cut, it has the only copy of their
/// last acknowledged events, and the operator is about to move it away.
void salvage_unsynced_appends(const std::string& data_dir);

}  // namespace ph::io
