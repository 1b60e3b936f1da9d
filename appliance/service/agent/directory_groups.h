// The groups of source directories that need an agent each, so that a file share delays only its own files
// (io/docs/file_shares.md).
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "core/settings/agent.h"
#include "port/shares.h"

namespace ph::agent {

struct DirectoryGroup {
  std::string dir{};                // agent.dir; empty: it is in another group
  std::set<size_t> trees{};         // indexes of agent.directories
  std::vector<std::string> tops{};  // all of their directories, as configured and without symbolic links
  std::set<std::string> shares{};   // on which they lie, or which are mounted below them
  bool has_local_files = false;

  /// Returns true for the directory of a generation (source_tree.h) that this group reads.
  bool contains(std::string_view directory) const;
};

/// Returns the directories of the settings in which source files can lie.
std::vector<std::string> source_directories(const settings::Agent& settings);

/// Returns one group of all local directories, if there are any, and then one for each share. Directories that overlap
/// stay together, because each file must have one reader.
std::vector<DirectoryGroup> group_directories(const settings::Agent& settings, port::Shares& shares);

}  // namespace ph::agent
