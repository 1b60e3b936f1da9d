#include "host/system/yaml_tree.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace ph::host {
namespace {

std::string yaml_fault(const std::string& text) {
  const auto tree = parse_yaml(text);
  return tree ? "none" : tree.error().detail;
}

TEST(YamlTree, keeps_scalars_as_text_with_their_places) {
  const YamlNode root = parse_yaml("---\na:\n  mac: 52:54:00:12:34:56\n  none: ~\n  word: 'null'\n---\n").value();
  EXPECT_EQ(root["a"]["mac"].text, "52:54:00:12:34:56");
  EXPECT_EQ(root["a"]["mac"].place.with("here"), "3:3: here");
  EXPECT_FALSE(root["a"]["none"]);
  EXPECT_EQ(root["a"]["word"].text, "null");
  EXPECT_FALSE(root["b"]["c"]);
  EXPECT_FALSE(parse_yaml("# only a comment\n").value());
}

TEST(YamlTree, expands_aliases_and_merges_below_own_keys) {
  const YamlNode root = parse_yaml("a: &a {x: 1, y: 2}\nb: {<<: *a, y: 3}\nc: *a\n").value();
  EXPECT_EQ(root["b"]["x"].text, "1");
  EXPECT_EQ(root["b"]["y"].text, "3");
  EXPECT_EQ(root["c"]["y"].text, "2");
}

TEST(YamlTree, names_the_place_of_an_error) {
  EXPECT_THAT(yaml_fault("a:\n\tb: 1\n"), testing::MatchesRegex("2:1: .*not tabs"));
  EXPECT_THAT(yaml_fault("a:\xC2\xA0x\nb: 1\n"), testing::EndsWith("line 1 has a no-break space"));
  EXPECT_THAT(yaml_fault("a: 1\nb: \x01\n"), testing::StartsWith("2:4: "));
  EXPECT_EQ(yaml_fault("a: 1\na: 2\n"), "2:1: duplicate key `a`");
  EXPECT_EQ(yaml_fault("a: &a [*a]\n"), "1:8: the alias has no anchor");
  EXPECT_EQ(yaml_fault("[a]: 1\n"), "1:1: a key must be text");
  EXPECT_EQ(yaml_fault("a: 1\n---\nb: 2\n"), "3:1: the file has a second document");
}

TEST(YamlTree, limits_depth_and_expansion) {
  EXPECT_EQ(yaml_fault(std::string(32, '[') + std::string(32, ']')), "none");
  EXPECT_EQ(yaml_fault(std::string(100'000, '[')), "1:33: more than 32 levels");
  std::string doubling = "a0: &a0 [x, x]\n";
  for (int i = 1; i < 25; ++i) {
    const std::string name = "a" + std::to_string(i), before = "*a" + std::to_string(i - 1);
    doubling.append(name).append(": &").append(name).append(" [").append(before).append(", ").append(before) += "]\n";
  }
  EXPECT_THAT(yaml_fault(doubling), testing::EndsWith("the document is too large"));
  EXPECT_THAT(yaml_fault("a: &a " + std::string(200'000, 'x') + "\nb: [*a, *a, *a, *a, *a]\n"),
              testing::EndsWith("the document is too large"));
}

}  // namespace
}  // namespace ph::host
