// Follows the source files of a stopped node to another disk, where `cp -a` or `rsync -a` has given them other inodes
// (docs/identity.md). Otherwise the agent would count each file as lost, and send its copy from the beginning.
#pragma once

#include <vector>

#include "service/agent/generation_table.h"

namespace ph::agent {

/// Gives each record the identity of the copy that has taken the place of its file. Returns the generations of these
/// records. Call it before they are loaded; the first scan then verifies the content as after any start.
std::vector<StreamId> follow_copied_files(const AgentOptions& options, const SourceTree& tree, port::Files& files,
                                          std::vector<GenerationRecord>& records);

}  // namespace ph::agent
