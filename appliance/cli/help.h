// The list of verbs in `posthouse --help`, grouped by task.
#pragma once

#include <string_view>
#include <vector>

#include "cli/node.h"

namespace ph::cli {

struct VerbGroup {
  std::string_view title;
  std::vector<const CLI::App*> verbs;
};
/// Returns the verbs that are not hidden. Those without a task are in a last group.
std::vector<VerbGroup> verb_groups(const CLI::App& app);

/// Makes the help of the program list the groups. Call it after all verbs are defined, because they inherit the format.
void group_verbs_in_help(CLI::App& app);

}  // namespace ph::cli
