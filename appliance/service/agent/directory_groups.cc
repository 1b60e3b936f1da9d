#include "service/agent/directory_groups.h"

#include <algorithm>
#include <utility>

#include "core/agent/source_name.h"
#include "core/agent/tree_rule.h"

namespace ph::agent {
namespace {

void add_top(DirectoryGroup& group, const std::string& top, port::Shares& shares) {
  port::SharePlace place = shares.locate(top);
  group.tops.push_back(top);
  group.tops.push_back(std::move(place.path));
  group.shares.insert(place.below.begin(), place.below.end());
  if (place.share.empty())
    group.has_local_files = true;
  else
    group.shares.insert(std::move(place.share));
}

bool belong_together(const DirectoryGroup& a, const DirectoryGroup& b) {
  const auto overlaps = [&b](const std::string& top) {
    return std::ranges::any_of(
        b.tops, [&](const std::string& other) { return path_below(top, other) || path_below(other, top); });
  };
  return std::ranges::any_of(a.tops, overlaps) ||
         std::ranges::any_of(a.shares, [&b](const std::string& share) { return b.shares.contains(share); });
}

/// Adds a group, together with all earlier ones for which `joins` returns true.
template <class Joins>
void add_group(std::vector<DirectoryGroup>& groups, DirectoryGroup group, Joins joins) {
  const auto joined = std::ranges::partition(groups, [&](const DirectoryGroup& other) { return !joins(group, other); });
  for (DirectoryGroup& other : joined) {
    if (group.dir.empty()) group.dir = other.dir;
    group.trees.merge(other.trees);
    group.tops.insert(group.tops.end(), other.tops.begin(), other.tops.end());
    group.shares.merge(other.shares);
    group.has_local_files |= other.has_local_files;
  }
  groups.erase(joined.begin(), joined.end());
  groups.push_back(std::move(group));
}

}  // namespace

bool DirectoryGroup::contains(std::string_view directory) const {
  if (!in_tree(directory)) return !dir.empty();
  return std::ranges::any_of(tops, [&](const std::string& top) { return path_below(top, directory).has_value(); });
}

std::vector<std::string> source_directories(const settings::Agent& settings) {
  std::vector<std::string> out;
  if (!settings.dir.empty()) out.push_back(settings.dir);
  for (const Tree& tree : settings.directories) {
    out.push_back(tree.dir);
    out.insert(out.end(), tree.links_into.begin(), tree.links_into.end());
  }
  return out;
}

std::vector<DirectoryGroup> group_directories(const settings::Agent& settings, port::Shares& shares) {
  std::vector<DirectoryGroup> connected;
  if (!settings.dir.empty()) add_top(connected.emplace_back(DirectoryGroup{.dir = settings.dir}), settings.dir, shares);
  for (size_t i = 0; i < settings.directories.size(); ++i) {
    DirectoryGroup group{.trees = {i}};
    add_top(group, settings.directories[i].dir, shares);
    for (const std::string& top : settings.directories[i].links_into) add_top(group, top, shares);
    add_group(connected, std::move(group), belong_together);
  }
  std::vector<DirectoryGroup> out;
  for (DirectoryGroup& group : connected)
    add_group(out, std::move(group), [](const auto& a, const auto& b) { return a.shares.empty() && b.shares.empty(); });
  std::ranges::sort(out, {}, &DirectoryGroup::shares);
  return out;
}

}  // namespace ph::agent
