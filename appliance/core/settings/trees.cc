#include "core/settings/trees.h"

#include <algorithm>
#include <set>
#include <span>

#include "base/mask_overlap.h"
#include "core/agent/tree_rule.h"
#include "core/settings/paths.h"

namespace ph::settings {
namespace {

using ph::agent::Tree;

/// Reports a directory whose files are the node's own, and makes its path plain.
void check_tree_path(std::string& path, const Settings& settings, Place place, Diagnostics& out) {
  if (!path.starts_with('/') || path.contains('\0'))
    return out.error(place, "[[agent.directory]]: " + in_quotes(path.substr(0, 80)) + " is no absolute path");
  if (path.contains('*'))
    return out.error(place, "[[agent.directory]]: " + in_quotes(path) + " has a wildcard",
                     "list the directory above it, and write the rest in `include`");
  path = plain_path(path);
  const std::pair<const char*, std::string> own[] = {{"node.data_dir", settings.node.data_dir},
                                                     {"agent.dir", settings.agent->dir},
                                                     {"receiver.dir", settings.receiver ? settings.receiver->dir : ""}};
  for (const auto& [key, directory] : own)
    if (paths_overlap(path, directory))
      return out.error(place, "[[agent.directory]]: " + in_quotes(path) + " and " + key + " overlap",
                       "the agent would send the node's own files");
}

/// Returns true if {dir} should keep the files of two trees apart, but is the same for both.
bool categories_collide(const Tree& a, const Tree& b) {
  const auto overlaps = [&](const std::string& mask) {
    return std::ranges::any_of(b.include,
                               [&](const std::string& other) { return mask_overlap(mask, other).has_value(); });
  };
  return a.dir != b.dir && a.dir.contains('/') && b.dir.ends_with(a.dir.substr(a.dir.rfind('/'))) &&
         a.category == b.category && a.category.contains("{dir}") && a.path_regex == b.path_regex &&
         std::ranges::any_of(a.include, overlaps);
}

/// One category has one route and one set of readers, so those of one directory would get the logs of the other.
void check_collision(std::span<const Tree> earlier, const Tree& tree, Place place, Diagnostics& out) {
  const auto other = std::ranges::find_if(earlier, [&](const Tree& each) { return categories_collide(each, tree); });
  if (other == earlier.end()) return;
  out.unsafe(
      place, "the files of " + in_quotes(other->dir) + " and " + in_quotes(tree.dir) + " would get the same categories",
      "write a name in place of {dir}, such as `category = \"shop_{path}\"`; the same one if they belong together");
}

void check_without_dir(Agent& agent, const At& at, Diagnostics& out) {
  if (agent.directories.empty()) return report_missing("agent", "dir", at.place("dir"), out);
  for (const char* key : {"include", "exclude"})
    if (at.has(key))
      out.error(at.place(key), "`agent." + std::string(key) + "` is for `agent.dir`",
                "write it in [[agent.directory]]");
  if (at.has("mode") && agent.mode == AgentMode::spool)
    out.error(at.place("mode"), "`mode = \"spool\"` needs `agent.dir`",
              "files of [[agent.directory]] are never deleted");
  agent.mode = AgentMode::tail;
}

}  // namespace

const Table<Tree>& tree_table() {
  static const Table<Tree> table(
      "agent.directory", true,
      "A directory with log files of other programs, at any depth. The agent reads them in the mode tail. If "
      "directories lie in each other, the innermost one applies.",
      {
          text("dir", &Tree::dir, "Absolute path.").needed().like("\"/var/log/nginx\""),
          texts(
              "include", &Tree::include,
              "Patterns for files to read, by name or by path below dir; * matches any characters, including slashes. "
              "They include the rotations of a name."),
          texts("exclude", &Tree::exclude, "Patterns for files that the agent does not start to read.")
              .like("[\"debug/*\"]"),
          text("category", &Tree::category,
               "Template of the category. {dir}: the last name in dir. {path}: the path below dir, without dates. "
               "{name}: the file's name. {base}: that name without dates and indexes. {1} to {9}: the parts of the "
               "path, or the groups of "
               "path_regex. \".log\" is removed, and a slash "
               "becomes _."),
          text("path_regex", &Tree::path_regex,
               "Regular expression (RE2) that searches the path below dir. Files without a match are not read.")
              .like("'^([^_]+)_[^/]+/([^/]+)/'"),
          texts("links_into", &Tree::links_into,
                "Further directories into which symbolic links may lead. Their files are read only through such a "
                "link. Links may always lead into the dir of any table.")
              .like("[\"/var/lib/docker/containers\"]"),
          encoding_key(&Tree::encoding, "Overrides agent.category.encoding.").like("\"utf-16\""),
          log_format_key(
              &Tree::format,
              "Overrides agent.category.format. Without either, the logs in the trees of the kubelet and of Docker are "
              "recognized by their paths.")
              .like("\"cri\""),
          start_at_key(&Tree::start_at, "Overrides agent.start_at.").like("\"end\""),
          ignore_older_key(&Tree::ignore_older, "Overrides agent.ignore_older."),
          texts("trusted_owners", &Tree::trusted_owners, "Adds to agent.trusted_owners, for dir and links_into.")
              .like("[\"root\", \"1000\"]"),
      });
  return table;
}

void check_trees(Settings& settings, const At& at, Diagnostics& out) {
  if (!at.has("dir")) check_without_dir(*settings.agent, at, out);
  std::set<std::string> listed;
  for (size_t i = 0; i < settings.agent->directories.size(); ++i) {
    Tree& tree = settings.agent->directories[i];
    const At row = at.row("directory", i);
    if (!row.has("dir")) continue;
    check_tree_path(tree.dir, settings, row.place("dir"), out);
    if (!listed.insert(tree.dir).second)
      out.error(row.place("dir"), "a second [[agent.directory]] for " + in_quotes(tree.dir),
                "one table can make several categories: see `category` and `path_regex`");
    check_collision(std::span(settings.agent->directories).first(i), tree, row.place("dir"), out);
    for (size_t link = 0; link < tree.links_into.size(); ++link)
      check_tree_path(tree.links_into[link], settings, row.item("links_into", link), out);
    for (const auto& [key, masks] : {std::pair("include", &tree.include), {"exclude", &tree.exclude}})
      if (std::ranges::any_of(*masks, [](const std::string& mask) { return mask.starts_with('/'); }))
        out.error(row.place(key), "`" + std::string(key) + "` has an absolute path", "write the path below `dir`");
    if (tree.path_regex.starts_with("^/"))
      out.error(row.place("path_regex"), "`path_regex` has an absolute path", "it searches the path below `dir`");
    if (tree.include.empty()) out.error(row.place("include"), "`include` is empty", "write [\"*\"] for all files");
    if (const auto rule = ph::agent::TreeRule::make(tree); !rule)
      out.error(row.place(rule.error().key),
                "`agent.directory." + std::string(rule.error().key) + "` " + rule.error().message);
  }
}

}  // namespace ph::settings
