// TreeRule: selects the files of a tree by their paths, and makes their categories. Pure.
#pragma once

#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "codec/event/category_template.h"
#include "core/agent/tree.h"

namespace re2 {
class RE2;
}

namespace ph::agent {

/// Returns the rest of `path` below `directory`, without a slash at its beginning; nullopt if it lies elsewhere.
std::optional<std::string_view> path_below(std::string_view directory, std::string_view path);

/// Returns the index of the innermost tree that contains `path`.
std::optional<size_t> tree_of(std::span<const Tree> trees, std::string_view path);

class TreeRule {
 public:
  /// A key of the table, and a message for the operator.
  struct Fault {
    std::string_view key;
    std::string message;
  };
  static std::expected<TreeRule, Fault> make(const Tree& tree);

  /// Returns the category of a file, or the static reason why it is not read. `directory` is the path below the tree,
  /// `original` the name without the suffix of a rotation.
  std::expected<std::string, std::string_view> category_of(std::string_view directory, std::string_view name,
                                                           std::string_view original) const;
  /// Returns true if `exclude` matches all files below this path in the tree.
  bool excludes_directory(std::string_view directory) const;

 private:
  Tree tree_;
  event::CategoryTemplate category_;
  std::shared_ptr<const re2::RE2> pattern_;  // null: the numbered fields are the parts of the path
};

}  // namespace ph::agent
