#include "core/filter/unicode_pattern.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "core/filter/byte_regex.h"
#include "core/filter/filter.h"

namespace ph::filter {
namespace {

std::string with_mask(const std::string& pattern, ByteView event) {
  return Filter::make({{.mask = pattern}}).value()->apply(event).masked.value_or("unchanged");
}

bool is_dropped(const std::string& pattern, ByteView event) {
  return Filter::make({{.drop = pattern}}).value()->apply(event).dropped_by.has_value();
}

TEST(RulePattern, folds_case_and_knows_the_classes_of_unicode) {
  EXPECT_EQ(with_mask(R"((?i)contraseña=(?P<secret>\S+))", "CONTRASEÑA=año z"), "CONTRASEÑA=*** z");
  for (const char* pattern : {R"(n=(?P<secret>\p{L}+))", R"(n=(?P<secret>\w+))", "n=(?P<secret>[[:alpha:]]+)"})
    EXPECT_EQ(with_mask(pattern, "n=Ñúñez€ n=Иван n=王伟."), "n=***€ n=*** n=***.") << pattern;
  EXPECT_EQ(with_mask(R"(\x{738b}\p{Han})", "a王伟b"), "a***b");
  EXPECT_EQ(with_mask(R"(pin:\s(?P<secret>\d{4}))", "pin:\u00a0１２３４5"), "pin:\u00a0***5");
  EXPECT_EQ(with_mask("ä?x", "x äx"), "*** ***");
  EXPECT_EQ(with_mask(R"((?i)ñ=(?P<secret>\w+))", R"({"m":"\u00d1=a\u00f1o z"})"), R"({"m":"\u00d1=*** z"})");
}

TEST(RulePattern, matches_in_latin1_and_behind_invalid_bytes) {
  EXPECT_EQ(with_mask(R"((?i)contraseña=(?P<secret>\p{L}+))",
                      "CONTRASE\xD1"
                      "A=a\xF1o\x9A z"),
            "CONTRASE\xD1"
            "A=*** z");
  EXPECT_EQ(with_mask(R"((?i)ñ=(?P<secret>\S+))", "\xFF Ñ=a\xFF\x81z é"), "\xFF Ñ=*** é");
  EXPECT_TRUE(is_dropped("Störung", "St\xF6rung"));
}

TEST(RulePattern, a_part_of_a_character_matches_only_a_pattern_that_names_bytes) {
  EXPECT_EQ(with_mask("[äö]", "ü ä"), "ü ***");
  EXPECT_FALSE(is_dropped("[äö]", "ü"));
  EXPECT_TRUE(is_dropped(R"([\x80-\xff])", "я"));
  EXPECT_FALSE(is_dropped(R"([\xf0-\xf4])", "ñ"));
  EXPECT_FALSE(is_dropped(R"(^[^\x80-\xff]*$)", "я"));
  EXPECT_EQ(with_mask(R"(k=(?P<secret>[\w\x80-\xff]+))",
                      "k=a€\xFF"
                      "b z"),
            "k=*** z");
  EXPECT_EQ(with_mask(R"(\xc3\xa4)", "ä"), "***");
}

TEST(RulePattern, a_boundary_of_words_knows_all_letters) {
  EXPECT_EQ(with_mask(R"(\bкод\b)", "код, штрихкод коды (код)"), "***, штрихкод коды (***)");
  EXPECT_EQ(with_mask(R"(\b(код|коды)\b)", "коды кодекс"), "*** кодекс");
  EXPECT_EQ(with_mask(R"(\b\d{4}\b)", "é1234 12345"), "é*** 12345");  // as for bytes
  EXPECT_TRUE(is_dropped(R"(\büber\b)", "a über b"));
  EXPECT_FALSE(is_dropped(R"(\bкод\b)", "штрихкод"));
  const std::string digits = "é " + std::string(200'000, '1');
  EXPECT_EQ(with_mask(R"(\b\d{16}\b)", digits), "unchanged");
}

TEST(RulePattern, the_prefilter_and_the_probes_lose_no_match_of_characters) {
  constexpr const char* kAtoms[] = {"a", "k", "é", "Я", "€", "😀", ".", R"(\w)", R"(\S)", "[^a]", "[aя]", R"(\p{Lu})"};
  constexpr const char* kCounts[] = {"", "", "", "?", "+", "{2}", "|"};
  constexpr const char* kLetters[] = {"a", "k", "\u212a", "é", "É", "я", "Я", "€", "😀", " "};
  Random random(1);
  for (int round = 0; round < 150; ++round) {
    std::string source = random.below(2) == 0 ? "(?i)" : "", text;
    for (size_t atoms = 1 + random.below(3); atoms > 0; --atoms)
      source.append(kAtoms[random.below(std::size(kAtoms))]).append(kCounts[random.below(std::size(kCounts))]);
    source += "é";
    while (text.size() < 2000) text += kLetters[random.below(std::size(kLetters))];
    const Pattern pattern(unicode_pattern(source), true, Alphabet::unicode);
    ScanBudget budget{.left = UINT64_MAX, .scanned = 1 << 20};  // so that it probes
    SecretSearch search(pattern, text, {0, text.size()}, budget);
    re2::StringPiece match;
    for (size_t at = 0; pattern.whole.Match(text, at, text.size(), RE2::UNANCHORED, &match, 1);) {
      const auto begin = static_cast<size_t>(match.data() - text.data());
      at = begin + match.size();
      ASSERT_EQ(search.next(), (Extent{begin, at})) << source;
    }
    ASSERT_FALSE(search.next()) << source;
  }
}

}  // namespace
}  // namespace ph::filter
