#include "core/fleet/line_diff.h"

#include <algorithm>
#include <ranges>
#include <span>
#include <utility>

namespace ph::fleet {
namespace {

constexpr size_t kContextLines = 3;
constexpr size_t kSearchedLines = 64;  // bounds the time; a longer insertion also shows equal lines as changed

using Lines = std::span<const std::string_view>;

std::vector<std::string_view> filled_lines(std::string_view text) {
  std::vector<std::string_view> out;
  for (const auto line : std::views::split(text, '\n'))
    if (!line.empty()) out.emplace_back(line.begin(), line.end());
  return out;
}

/// Returns the smallest numbers of lines to remove and to add, after which both texts have the same line.
std::pair<size_t, size_t> next_match(Lines before, Lines after) {
  for (size_t sum = 0; sum < kSearchedLines; ++sum)
    for (size_t removed = 0; removed <= sum && removed < before.size(); ++removed)
      if (sum - removed < after.size() && before[removed] == after[sum - removed]) return {removed, sum - removed};
  return {std::min(before.size(), kSearchedLines / 2), std::min(after.size(), kSearchedLines / 2)};
}

}  // namespace

std::vector<std::string> line_diff(std::string_view before, std::string_view after) {
  const std::vector<std::string_view> old_lines = filled_lines(before), new_lines = filled_lines(after);
  std::vector<std::string> all, out;
  const auto take = [&all](Lines& from, size_t count, const char* mark) {
    for (const std::string_view line : from.first(count)) all.push_back(mark + std::string(line));
    from = from.subspan(count);
  };
  for (Lines from = old_lines, to = new_lines; !from.empty() || !to.empty();) {
    const auto [removed, added] = next_match(from, to);
    take(from, removed, "- ");
    take(to, added, "+ ");
    if (removed + added > 0) continue;
    take(from, 1, "  ");
    to = to.subspan(1);
  }
  for (size_t i = 0; i < all.size(); ++i) {
    const auto near = all | std::views::take(i + kContextLines + 1) | std::views::drop(i - std::min(i, kContextLines));
    if (out.size() + 1 < kDiffLinesMax &&
        std::ranges::any_of(near, [](const std::string& line) { return line[0] != ' '; }))
      out.push_back(all[i]);
    else if (!out.empty() && out.back() != "  ...")
      out.emplace_back("  ...");
  }
  return out;
}

}  // namespace ph::fleet
