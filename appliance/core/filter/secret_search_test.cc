#include "core/filter/secret_search.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "core/filter/clue_set.h"
#include "core/filter/partial_pattern.h"

namespace ph::filter {
namespace {

std::string random_pattern(Random& random, int depth) {
  constexpr const char* kAtoms[] = {"a",       "b",     "z",    ".",        " ", "[^z]",   "[]a]",   "[[:alpha:]]",
                                    "\\w",     "\\S",   "\\b",  "\\B",      "^", "$",      "(?m:$)", "\\x61",
                                    "\\x{62}", "\\141", "\\pL", "\\Qa.\\E", "{", "(?i:A)", "\\]"};
  constexpr const char* kCounts[] = {"", "", "", "*", "+", "?", "*?", "+?", "{2}", "{1,3}", "{2,}"};
  std::string out;
  for (size_t parts = 1 + random.below(3); parts > 0; --parts) {
    if (depth > 0 && random.below(3) == 0) {
      out += "(" + random_pattern(random, depth - 1);
      out += "|" + random_pattern(random, depth - 1) + ")";
    } else {
      out += kAtoms[random.below(std::size(kAtoms))];
    }
    out += kCounts[random.below(std::size(kCounts))];
  }
  return out;
}

/// Ignores the end of each secret that begins at an even place.
std::vector<Extent> all_secrets(const Pattern& pattern, ByteView text) {
  ScanBudget budget{.left = UINT32_MAX, .scanned = UINT32_MAX};
  SecretSearch search(pattern, text, {0, text.size()}, budget);
  const auto end_ignored = [](Extent secret) { return secret.begin % 2 == 0; };
  std::vector<Extent> out;
  while (auto secret = search.next(end_ignored)) {
    if (end_ignored(*secret)) search.move_to(secret->end = secret->begin + 1);
    out.push_back(*secret);
  }
  return out;
}

TEST(SecretSearch, probes_change_no_result) {
  for (uint32_t seed = 0; seed < 1000; ++seed) {
    Random random(seed);
    std::string source = random_pattern(random, 2), text;
    if (seed % 2) source += "(?P<secret>." + random_pattern(random, 1) + ")";
    if (seed % 3 == 0) source += random_pattern(random, 0);
    if (seed % 5 < 2) source.insert(0, random_pattern(random, 1) + "|");
    if (seed % 7 < 3) source += "|" + random_pattern(random, 1);
    while (text.size() < 100) text += "aaabbz .{]\n"[random.below(11)];
    Pattern pattern(source, true);
    ASSERT_TRUE(pattern.partial) << source;
    const std::vector<Extent> probed = all_secrets(pattern, text);
    pattern.partial.reset();
    EXPECT_TRUE(probed == all_secrets(pattern, text)) << source << " in " << text;
  }
}

TEST(SecretSearch, the_prefilter_changes_no_result) {
  size_t found = 0, skipped = 0;
  for (uint32_t seed = 0; seed < 2000; ++seed) {
    Random random(seed);
    std::string source = (seed % 5 ? "" : "(?i)") + random_pattern(random, 2);
    if (seed % 2) source += "(?P<secret>" + random_pattern(random, 1) + ")";
    if (seed % 7 == 0) source += "|" + random_pattern(random, 1);
    Pattern pattern(source, true);
    pattern.partial.reset();
    const Prefilter prefilter = pattern.prefilter;
    ClueSet set;
    const ClueSet::Buckets buckets = set.add(prefilter.clues());
    for (const size_t size : {3, 15, 17, 33, 600}) {
      std::string text(size > 500 ? 490 : 0, '\n');
      while (text.size() < size) text += "aaabbzAB .{]\n\xE9"[random.below(14)];
      pattern.prefilter = {};
      const std::vector<Extent> expected = all_secrets(pattern, text);
      pattern.prefilter = prefilter;
      EXPECT_TRUE(all_secrets(pattern, text) == expected) << source << " in " << text;
      EXPECT_TRUE(prefilter.may_match(text) || !RE2::PartialMatch(text, pattern.whole)) << source << " in " << text;
      EXPECT_TRUE((set.scan(text) & buckets) != 0 || !prefilter.may_match(text)) << source << " in " << text;
      found += !expected.empty();
      skipped += !prefilter.may_match(text);
    }
  }
  EXPECT_GT(found, 1000U);
  EXPECT_GT(skipped, 1000U);
}

TEST(Prefilter, rare_syntax_hides_no_match) {
  const std::pair<const char*, const char*> cases[] = {{"xa+(?i)?y", "xY"},
                                                       {R"(xa+\Q\E?y)", "xy"},
                                                       {"x(?i:y)[^a]", "xYA"},
                                                       {"(?s)a.b", "a\nb"},
                                                       {R"(a\Cb{0}c{,2})", "a\nc{,2}"},
                                                       {"(?i)\xC4z", "\xC4Z"},
                                                       {"x(|a)y", "xy"},
                                                       {R"(=\d{13};)", "=1234567890123;"},
                                                       {"<(abcdefghijklmn|opqrstuvwxyz)>", "<abcdefghijklmn>"}};
  for (const auto& [source, text] : cases) {
    const Pattern pattern(source, false);
    const Extent all{0, ByteView(text).size()};
    ASSERT_TRUE(RE2::FullMatch(text, pattern.whole)) << source;
    EXPECT_TRUE(pattern.prefilter.find(text, all) == all) << source;
  }
}

// The RE2 of Debian 12 also matches the byte E4 here, and that of Debian 13 does not.
TEST(Prefilter, folds_the_case_of_the_same_bytes_as_re2) {
  const Pattern pattern("(?i)\xC4", false);
  for (int value = 0; value < 256; ++value) {
    const std::string text(1, static_cast<char>(value));
    EXPECT_EQ(pattern.prefilter.find(text, {0, 1}).has_value(), RE2::FullMatch(text, pattern.whole)) << value;
  }
}

TEST(SecretSearch, a_search_costs_the_bytes_behind_its_match) {
  const std::string text(10'000, 'a');
  const Pattern pattern("a.*z|a", true);
  ScanBudget budget{.left = 10 * text.size()};
  SecretSearch search(pattern, text, {0, text.size()}, budget);
  size_t found = 0;
  while (search.next()) ++found;
  EXPECT_TRUE(search.exhausted());
  EXPECT_LE(found, 10U);
  EXPECT_EQ(search.position(), found);
}

TEST(PartialPattern, wraps_atoms_and_keeps_operators) {
  EXPECT_EQ(partial_pattern(R"((?i)(?P<s>[^]\][:digit:]]{1,2}?|\x41))"),
            R"((?i)(?P<s>(?:[^]\][:digit:]]|\z){1,2}?|(?:\x41|\z)))");
  EXPECT_EQ(partial_pattern(R"({,\Q()"), R"((?:{|\z)(?:,|\z)(?:\(|\z))");
}

TEST(PartialPattern, the_lead_of_a_secret_has_only_the_way_to_it) {
  EXPECT_EQ(lead_of_secret("(?i)(x|y)|(a|b)+(?:z|=(?P<secret>.)+)?|z"), partial_pattern("(?i)(a|b)+(?:=)"));
  EXPECT_EQ(lead_of_secret("(a|b(?P<secret>.))+"), std::nullopt);
  EXPECT_EQ(lead_of_secret("(a)"), std::nullopt);
}

}  // namespace
}  // namespace ph::filter
