#include "core/fleet/line_diff.h"

#include <gtest/gtest.h>

namespace ph::fleet {

TEST(LineDiff, shows_changes_with_their_context) {
  EXPECT_TRUE(line_diff("a\nb\n", "a\n\nb").empty());
  EXPECT_EQ(line_diff("", "a"), std::vector<std::string>{"+ a"});
  EXPECT_EQ(line_diff("1\n2\n3\n4\nold\n5\n6\n7\n8", "1\n2\n3\n4\nnew\nmore\n5\n6\n7\n8"),
            (std::vector<std::string>{"  2", "  3", "  4", "- old", "+ new", "+ more", "  5", "  6", "  7", "  ..."}));
}

TEST(LineDiff, marks_the_end_of_a_result_at_its_limit) {
  std::string text;
  for (size_t i = 0; i < 2 * kDiffLinesMax; ++i) text += std::to_string(i) + "\n";
  const auto lines = line_diff(text, "other");
  EXPECT_EQ(lines.size(), kDiffLinesMax);
  EXPECT_EQ(lines.back(), "  ...");
}

}  // namespace ph::fleet
