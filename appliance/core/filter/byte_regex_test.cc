#include "core/filter/byte_regex.h"

#include <gtest/gtest.h>

#include <utility>

namespace ph::filter {
namespace {

TEST(ByteRegex, each_alternative_matches) {
  const std::pair<const char*, const char*> cases[] = {
      {"ä|ö", "schön"},     {"пароль|ключ", "мой ключ"},  {"(密码|密钥)=", "a 密钥=1"},
      {"^(?:äx|äy)", "äy"}, {R"(\xFFa|\xFFz)", "-\xFFz"}, {"xa|x[aA]", "xA"},
      {"[a-f]|(?i:b)", "B"}};
  for (const auto& [pattern, text] : cases) EXPECT_TRUE(RE2::PartialMatch(text, byte_regex(pattern))) << pattern;
}

TEST(ByteRegex, a_literal_bar_is_no_alternative) {
  EXPECT_TRUE(RE2::FullMatch("a|b|c", byte_regex(R"(x|a\|b\Q|c)")));
  EXPECT_TRUE(RE2::FullMatch("|", byte_regex("x|[|]")));
  EXPECT_FALSE(RE2::PartialMatch("(?:)", byte_regex("x|[|]")));
}

TEST(ByteRegex, an_invalid_pattern_keeps_its_error) {
  EXPECT_EQ(byte_regex("a|*").error_code(), RE2::ErrorRepeatArgument);
  EXPECT_EQ(byte_regex("(a|b").error_arg(), "(a|b");
}

}  // namespace
}  // namespace ph::filter
