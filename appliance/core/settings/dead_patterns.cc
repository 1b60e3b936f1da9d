#include "core/settings/dead_patterns.h"

#include <fmt/core.h>

#include <algorithm>

#include "core/settings/key.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr std::string_view kCategoryKeys[] = {"agent.category.match", "input.token.categories",
                                              "receiver.category.match", "receiver.peer.categories",
                                              "route.categories"};

/// Returns an empty text if the pattern can match the path of a file below a directory.
std::string path_remedy(const std::string& pattern) {
  if (pattern.starts_with("./") || pattern.starts_with('/')) return "begin with the first name below `dir`";
  if (pattern.ends_with('/')) return "write " + in_quotes(pattern + "*");
  if (pattern.contains("**/")) return "a name alone matches at any depth, and * also matches slashes";
  return {};
}

}  // namespace

void check_dead_patterns(const Value& root, Diagnostics& out) {
  for_each_string(root, {}, [&](const std::string& key, const Value& string) {
    const bool of_files = key == "agent.exclude" || key == "agent.directory.exclude";
    if (!of_files && std::ranges::count(kCategoryKeys, key) == 0) return;
    const std::string& text = string.text;
    const std::string shown = in_quotes(text.substr(0, 80));
    const size_t foreign = text.starts_with('!') ? 0 : text.find_first_of("?[]{}|,^$\\");
    if (foreign != std::string::npos)
      out.unsafe(string.place, fmt::format("`{0}`: the {1} in {2} matches only a {1}", key, text[foreign], shown),
                 "* is the only wildcard, so list each pattern by itself; if the name really has this character, put "
                 "a * in its place");
    else if (std::string remedy = of_files ? path_remedy(text) : ""; !remedy.empty())
      out.unsafe(string.place, fmt::format("`{}`: {} misses the files that it names", key, shown), std::move(remedy));
  });
}

}  // namespace ph::settings
