#include "core/filter/line_views.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

#include "base/base64.h"
#include "core/filter/filter.h"

namespace ph::filter {
namespace {

/// Expects that `mask` leaves the result, and that `keep` and `drop` find the same text.
void expect_found(const std::string& pattern, const std::string& event, const std::string& result) {
  EXPECT_EQ(Filter::make({{.mask = pattern}}).value()->apply(event).masked, result);
  EXPECT_TRUE(Filter::make({{.drop = pattern}}).value()->apply(event).dropped_by) << event;
  EXPECT_FALSE(Filter::make({{.keep = pattern}}).value()->apply(event).dropped_by) << event;
}

constexpr const char* kWordAfterPw = R"(pw=(?P<secret>\w+))";

TEST(LineViews, a_colour_code_hides_no_text_in_any_of_its_spellings) {
  for (const std::string code :
       {"\x1b[0m", "\x1b[1;31m", "\x1b(B", R"(\u001b[0m)", R"(\\u001B[K)", "#033[0m", R"(\e[0m)"})
    expect_found(kWordAfterPw, fmt::format("p{0}w={0}a{0}b{0} z", code), fmt::format("p{0}w={0}***{0} z", code));
  expect_found(kWordAfterPw, R"({"m":"pw\u001b[0m=a","n":1})", R"({"m":"pw\u001b[0m=***","n":1})");
}

TEST(LineViews, the_end_of_a_line_lies_before_its_line_end) {
  for (const std::string end : {"\r", "\n", "\r\n", "\x1b[0m\r", "#015"})
    expect_found(R"(pin=(?P<secret>\d+)$)", "pin=1 pin=12" + end, "pin=1 pin=***" + end);
  expect_found(R"((?m)^pin=(?P<secret>\d+)$)", "pin=1\r\npin=2\r\nz", "pin=***\r\npin=***\r\nz");
  expect_found(R"(pin=(?P<secret>\w+)$)", "pin=\xE9t\xE9\r", "pin=***\r");
  EXPECT_FALSE(Filter::make({{.mask = "pin$"}}).value()->apply("\r\n").masked);
}

TEST(LineViews, escapes_and_base64_hide_no_text) {
  expect_found(R"re(say "(?P<secret>\w+)")re", R"({"m":"say \"a\""})", R"({"m":"say \"***\""})");
  expect_found(R"(a/(?P<secret>\w+))", R"(["a\/b"])", R"(["a\/***"])");
  expect_found(R"(pw:\s(?P<secret>\w+))", "pw:#011a", "pw:#011***");
  expect_found(kWordAfterPw, R"({"base64":"6SBwdz0xMg=="})", R"({"base64":"6SBwdz0qKio="})");
}

TEST(LineViews, nested_base64_is_decoded_once) {
  std::string event = "pw=1";
  for (int depth = 0; depth < 24; ++depth)
    event = R"({"m":"\u001b[0m)"
            "\xE9"
            R"(","base64":")" +
            security::base64_encode(event) + R"("})";
  const auto outcome = Filter::make({{.mask = kWordAfterPw}, {.drop = R"(pw=\w)"}}).value()->apply(event);
  EXPECT_TRUE(outcome.masked && !outcome.overrun && !outcome.dropped_by);
}

template <class Unit>
std::string wide_bytes(std::basic_string_view<Unit> text, bool big_endian) {
  std::string out;
  for (const char32_t unit : text)
    for (size_t i = 0; i < sizeof(Unit); ++i)
      out += static_cast<char>(unit >> 8 * (big_endian ? sizeof(Unit) - 1 - i : i));
  return out;
}

TEST(LineViews, utf16_and_utf32_hide_no_text_in_any_script) {
  const std::string pattern = R"((?i)пароль=(?P<secret>\S+))";
  for (const bool big : {false, true}) {
    expect_found(pattern, wide_bytes<char16_t>(u"ПАРОЛЬ=тай😀на z", big), wide_bytes<char16_t>(u"ПАРОЛЬ=*** z", big));
    expect_found(pattern, wide_bytes<char32_t>(U"ПАРОЛЬ=тай😀на z", big), wide_bytes<char32_t>(U"ПАРОЛЬ=*** z", big));
    expect_found("密码：(?P<secret>.+)", wide_bytes<char16_t>(u"\ufeff密码：秘密", big),
                 wide_bytes<char16_t>(u"\ufeff密码：***", big));
  }
  // A line of a file that was cut at the byte of a newline.
  expect_found(pattern, '\0' + wide_bytes<char16_t>(u"пароль=тайна", false),
               '\0' + wide_bytes<char16_t>(u"пароль=***", false));
}

TEST(LineViews, the_arrays_of_a_wrapped_or_split_journal_entry_hide_no_text) {
  expect_found(kWordAfterPw, R"(<13>a: {"__CURSOR":"c","MESSAGE":[112,119,61,97,98,13]})",
               R"(<13>a: {"__CURSOR":"c","MESSAGE":[112,119,61,42,42,42,13]})");
  expect_found(R"(pw=(?P<secret>\S+))", R"({"log":"{\"M\":[[1,2],[112,119,61,97,32,13]],\"__CURSOR\":\"c\"}"})",
               R"({"log":"{\"M\":[[1,2],[112,119,61,42,42,42,32,13]],\"__CURSOR\":\"c\"}"})");
  const auto filter = Filter::make({{.mask = kWordAfterPw}}).value();
  const ByteView line = R"(32,112,119,61,97,98,13],"data":[112,119,61,97]})";
  EXPECT_EQ(filter->apply(line, 3, line.size()).masked, R"(112,119,61,42,42,42,13],"data":[112,119,61,97]})");
  EXPECT_FALSE(filter->apply(R"({"DATA":[112,119,61,97]})").masked);
}

TEST(LineViews, an_incomplete_match_at_the_end_of_an_open_line_is_masked) {
  const auto filter = Filter::make({{.mask = R"(\b\d{16}\b)"}, {.mask = "BEGIN.*END"}, {.mask = kWordAfterPw}}).value();
  const auto open = [&](ByteView line) {
    return filter->apply(line, 0, line.size(), true).masked.value_or("unchanged");
  };
  EXPECT_EQ(open("1 card 41111"), "1 card ***");
  EXPECT_EQ(open("a BEGIN key"), "a ***");
  EXPECT_EQ(open("12 pw"), "unchanged");
}

}  // namespace
}  // namespace ph::filter
