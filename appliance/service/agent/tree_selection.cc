#include "service/agent/tree_selection.h"

#include "service/agent/source_options.h"

#include <algorithm>

#include "core/settings/paths.h"

namespace ph::agent {
namespace {

constexpr std::string_view kForeignTarget =
    "a symbolic link of another user leads to it; links must belong to the owner of their target, or lie in a "
    "directory of root";

std::string parent_path(const std::string& path) {
  return path.substr(0, path.rfind('/'));
}

std::string certain_original(std::string_view name) {
  const RotatedName parts = rotated(name);
  return std::string(parts.certain ? parts.original : name);
}

}  // namespace

Result<> TreeSelection::load() {
  for (const Tree& tree : options_.directories) {
    auto rule = TreeRule::make(tree);
    if (!rule)
      return fail("agent.bad_pattern", tree.dir + ": " + std::string(rule.error().key) + " " + rule.error().message);
    rules_.push_back(std::move(*rule));
  }
  return {};
}

std::string_view TreeSelection::directory_fault(const std::string& directory) const {
  const size_t index = *tree_of(options_.directories, directory);
  const std::string_view below = *path_below(options_.directories[index].dir, directory);
  if (below.empty()) return {};
  if (directory[directory.rfind('/') + 1] == '.') return "a directory whose name begins with a dot";
  if (static_cast<size_t>(std::ranges::count(below, '/')) >= kDepthMax) return "a directory at a depth of more than 16";
  return rules_[index].excludes_directory(below) ? "a directory that a pattern of `exclude` matches" : "";
}

std::expected<TreeSelection::Selected, std::string_view> TreeSelection::by_path(const std::string& directory,
                                                                                const std::string& name,
                                                                                std::string_view original) const {
  const auto index = tree_of(options_.directories, directory);
  if (!index) return std::unexpected("");
  auto category = rules_[*index].category_of(*path_below(options_.directories[*index].dir, directory), name, original);
  if (!category) return std::unexpected(category.error());
  return Selected{std::move(*category), source_path(options_, directory, original)};
}

std::expected<TreeSelection::Selected, std::string_view> TreeSelection::select(const std::string& directory,
                                                                               const std::string& name,
                                                                               const std::string& original,
                                                                               uint32_t owner) const {
  auto own = by_path(directory, name, original);
  if (own) return own;
  auto link = links_.find({directory, name});
  if (link == links_.end()) link = links_.find({directory, original});
  if (link == links_.end()) return own;
  if (link->second.owner.value_or(owner) != owner) return std::unexpected(kForeignTarget);
  return link->second.selected;
}

/// Returns the path to which one link leads.
std::expected<std::string, std::string> TreeSelection::step(const std::string& path, const port::FileStat& stat,
                                                            Link& link) const {
  constexpr uint32_t kSharedWrite = 0022;
  const auto opened = tree_.directory(parent_path(path));
  const auto around = opened ? (*opened)->stat() : std::unexpected(opened.error());
  const auto text = around ? tree_.link_text(path) : std::unexpected(around.error());
  if (!text) return std::unexpected(text.error().to_string());
  if (!tree_.privileged(stat.owner)) {
    if (link.owner.value_or(stat.owner) != stat.owner)
      return std::unexpected("a chain of symbolic links of different users");
    link.owner = stat.owner;
  } else if (!tree_.privileged(around->owner) || (around->mode & kSharedWrite) != 0) {
    return std::unexpected("a symbolic link of root in a directory that other users can change");
  }
  std::string target = settings::plain_path(text->starts_with('/') ? *text : parent_path(path) + "/" + *text);
  if (tree_.contains(parent_path(target))) return target;
  return std::unexpected("a symbolic link to " + target +
                         ", which lies in no `dir` or `links_into` of [[agent.directory]]");
}

std::expected<std::string, std::string> TreeSelection::follow(const std::string& directory, const std::string& name) {
  auto selected = by_path(directory, name, certain_original(name));
  if (!selected) return std::unexpected("a symbolic link; " + std::string(selected.error()));
  Link link{std::move(*selected)};
  std::string path = source_path(options_, directory, name);
  for (size_t steps = 0; steps <= kChainMax; ++steps) {
    const std::string at = parent_path(path), last = path.substr(at.size() + 1);
    const auto stat = tree_.stat(at, last);
    if (!stat) return std::unexpected(stat.error().to_string());
    if (*stat && (*stat)->kind == port::FileKind::symlink) {
      auto next = step(path, **stat, link);
      if (!next) return next;
      path = std::move(*next);
      continue;
    }
    if (*stat && (*stat)->kind != port::FileKind::regular)
      return std::unexpected("a symbolic link to " + path + ", which is no regular file");
    // During a rotation, the name of the target is missing for a moment, so the link counts without it too.
    const auto known = links_.try_emplace({at, certain_original(last)}, link).first;
    if (known->second.selected.shown_path == link.selected.shown_path) {
      known->second.seen = true;
      known->second.owner = link.owner;
    }
    if (!*stat) return std::unexpected("a symbolic link to " + path + ", which does not exist");
    if (link.owner.value_or((*stat)->owner) != (*stat)->owner)
      return std::unexpected("a symbolic link to a file of another user");
    return std::exchange(known->second.listed, true) ? "" : at;
  }
  return std::unexpected("a chain of more than 8 symbolic links");
}

void TreeSelection::end_scan() {
  for (auto link = links_.begin(); link != links_.end();)
    link = std::exchange(link->second.seen, false) ? std::next(link) : links_.erase(link);
}

}  // namespace ph::agent
