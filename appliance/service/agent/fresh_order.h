// The order in which the files that one scan has found get their generations, and so the order of their lines.
#pragma once

#include <vector>

#include "service/agent/backlogs.h"

namespace ph::agent {

/// Sorts new files in the probable order of their lines: rotations of one name by their number, oldest first; other
/// names by time of birth.
void sort_fresh(port::Loop& loop, const SourceTree& tree, std::vector<FreshFile>& fresh);

}  // namespace ph::agent
