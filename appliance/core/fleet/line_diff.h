// Compares two configurations line by line, for an operator. Pure.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace ph::fleet {

inline constexpr size_t kDiffLinesMax = 400;

/// Returns the changed lines, with "- " or "+ " before each, and the lines near them with two spaces. "  ..." stands
/// for lines that are left out. The result is empty for equal texts.
std::vector<std::string> line_diff(std::string_view before, std::string_view after);

}  // namespace ph::fleet
