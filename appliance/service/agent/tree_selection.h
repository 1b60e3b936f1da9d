// TreeSelection: the files of [[agent.directory]] that the agent reads, and their categories. Owned by the scanner.
//
// A symbolic link only selects its target, and gives it a category. The target is read and watched at its own place,
// so its rotations are followed too, although no link leads to them.
//
// The agent can read files that the author of a link cannot. A link is therefore followed if only root can have made
// it, or if it leads to a file of its own user.
#pragma once

#include <expected>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "core/agent/tree_rule.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class TreeSelection {
 public:
  static constexpr size_t kDepthMax = 16;
  static constexpr size_t kChainMax = 8;  // links from the first one to the file

  TreeSelection(const AgentOptions& options, const SourceTree& tree) : options_(options), tree_(tree) {}
  /// Errors: agent.bad_pattern.
  Result<> load();

  /// Returns true if the directory lies in a tree. Other directories are read only through links.
  bool lists(const std::string& directory) const { return tree_of(options_.directories, directory).has_value(); }
  /// Returns why a directory of a tree is not entered; empty if it is.
  std::string_view directory_fault(const std::string& directory) const;

  struct Selected {
    std::string category;
    std::string shown_path;
  };
  /// Returns the reason if the file is not read; it is empty if the file lies in no tree and no link leads to it.
  std::expected<Selected, std::string_view> select(const std::string& directory, const std::string& name,
                                                   const std::string& original, uint32_t owner) const;

  /// Follows a link of a tree. Returns the directory of its target if that must be listed, because the link is new;
  /// otherwise an empty text. Returns the reason if the link is not followed.
  std::expected<std::string, std::string> follow(const std::string& directory, const std::string& name);
  /// Forgets the links that follow() has not seen since the previous call.
  void end_scan();

 private:
  struct Link {
    Selected selected;
    std::optional<uint32_t> owner;  // that the target must have
    bool seen = true;
    bool listed = false;  // follow() has returned the directory of the target
  };
  std::expected<Selected, std::string_view> by_path(const std::string& directory, const std::string& name,
                                                    std::string_view original) const;
  std::expected<std::string, std::string> step(const std::string& path, const port::FileStat& stat, Link& link) const;

  const AgentOptions& options_;
  const SourceTree& tree_;
  std::vector<TreeRule> rules_;  // in the order of the trees
  std::map<std::pair<std::string, std::string>, Link>
      links_;  // by directory and name of the target, without a rotation
};

}  // namespace ph::agent
