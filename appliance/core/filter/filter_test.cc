#include "core/filter/filter.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/json_text.h"
#include "base/random.h"
#include "codec/json/read.h"

namespace ph::filter {
namespace {

std::shared_ptr<const Filter> made(const std::vector<Rule>& rules) {
  return Filter::make(rules).value();
}

std::string masked(const Rule& rule, ByteView event) {
  return made({rule})->apply(event).masked.value_or("unchanged");
}

TEST(Filter, rules_apply_in_their_order) {
  const auto filter = made({{.mask = "cat", .replace = "dog"}, {.keep = "dog|fox", .drop = "^fox$"}});
  EXPECT_EQ(filter->apply("a cat").masked, "a dog");
  EXPECT_EQ(filter->apply("a hen").dropped_by, 1U);
  EXPECT_EQ(filter->apply("fox").dropped_by, 1U);
  EXPECT_FALSE(filter->apply("a fox").dropped_by || filter->apply("a fox").masked);
}

bool keeps(const std::string& pattern, ByteView event) {
  return !made({{.keep = pattern}})->apply(event).dropped_by;
}

TEST(Filter, keep_finds_each_json_spelling_of_a_text) {
  EXPECT_TRUE(keeps("Störung", R"({"m":"St\u00f6rung"})"));
  EXPECT_TRUE(keeps("Störung", R"(12:00 {"m":"St\u00F6rung)"));
  EXPECT_TRUE(keeps("/api/v1", R"({"path":"\/api\/v1"})"));
  EXPECT_TRUE(keeps("<error>", R"({"m":"\u003cerror\u003e"})"));
  EXPECT_TRUE(keeps("Störung.*Pumpe", R"({"m":"St\u00f6rung\nPumpe"})"));
  EXPECT_TRUE(keeps(R"(St\\u00f6rung)", R"({"m":"St\u00f6rung"})"));
  EXPECT_FALSE(keeps("Störung", R"({"m":"St\u00e4rkung \/"} \)"));
}

TEST(Filter, keep_finds_a_text_at_each_depth_of_json_in_json) {
  std::string plain = R"({"m":"C:\\Übersicht/😀 \"ö\""})";
  std::string escaped = R"({"m":"C:\\\u00dcbersicht\/\ud83d\ude00 \"\u00f6\""})";
  for (int depth = 0; depth < 4; ++depth) {
    EXPECT_TRUE(keeps("^\\Q" + plain + "\\E$", escaped)) << escaped;
    for (std::string* text : {&plain, &escaped}) append_json_string(*text, std::exchange(*text, {}));
  }
}

TEST(Filter, keep_and_drop_search_embedded_json_as_masks_do) {
  EXPECT_TRUE(keeps(R"("level":"error")", R"({"log":"{\"level\":\"error\"}"})"));
  EXPECT_TRUE(made({{.drop = "Störung"}})->apply(R"({"m":"St\u00f6rung"})").dropped_by);
}

TEST(Filter, only_the_group_secret_narrows_a_mask) {
  EXPECT_EQ(masked({.mask = R"((pw|token)=\S+)"}, "a pw=1 token=22"), "a *** ***");
  EXPECT_EQ(masked({.mask = R"((pw|token)=(?P<secret>\S+))"}, "a pw=1 token=22"), "a pw=*** token=***");
  EXPECT_EQ(masked({.mask = R"(a=(?P<secret>\d)|b=\d)"}, "a=1 b=2"), "a=*** ***");
  EXPECT_EQ(masked({.mask = "x*", .replace = ""}, "axxb"), "ab");
  EXPECT_EQ(masked({.mask = "x*"}, "ab"), "unchanged");
}

TEST(Filter, a_mask_covers_bytes_that_are_no_utf8) {
  EXPECT_EQ(masked({.mask = R"(pw=(?P<secret>\S+))"}, "pw=a\xFFz end"), "pw=*** end");
}

TEST(Filter, a_secret_in_a_json_string_ends_with_the_string) {
  const Rule rule{.mask = R"(pw=(?P<secret>\S+))"};
  EXPECT_EQ(masked(rule, R"({"a":"pw=1","b":2,"c":["pw=x\"y","pw=3 z"]})"),
            R"({"a":"pw=***","b":2,"c":["pw=***","pw=*** z"]})");
  EXPECT_EQ(masked(rule, R"({"a":"pw=1\tok=\u00e9\ud83d\ude00 pw=\ud83d\ude00 z"})"),
            R"({"a":"pw=***\tok=\u00e9\ud83d\ude00 pw=*** z"})");
  EXPECT_EQ(masked(rule, R"({"a":"pw=","b":"pw=\tx","c":"pw=1"})"), R"({"a":"pw=","b":"pw=***","c":"pw=***"})");
  EXPECT_EQ(masked({.mask = "x", .replace = R"("\)"}, R"(["x"])"), R"(["\"\\"])");
  EXPECT_EQ(masked(rule, R"([info] "pw=1"2" z)"), R"([info] "pw=*** z)");
}

TEST(Filter, the_escapes_of_json_hide_no_secret) {
  EXPECT_EQ(masked({.mask = R"re(pw="(?P<secret>[^"]*)")re"}, R"({"m":"pw=\"1\" z"})"), R"({"m":"pw=\"***\" z"})");
  EXPECT_EQ(masked({.mask = R"(pw:\s(?P<secret>\w+))"}, R"({"m":"\u0070w:\u0009abc"})"),
            R"({"m":"\u0070w:\u0009***"})");
}

TEST(Filter, a_secret_that_only_the_escapes_have_leaves_valid_json) {
  EXPECT_EQ(masked({.mask = R"(pw=(?P<secret>\S+))", .replace = "\""}, R"(["pw=\n z"])"), R"(["pw=\" z"])");
  EXPECT_EQ(masked({.mask = R"(pw=(?P<secret>[^"]+))"}, R"(["pw=\"z"])"), R"(["pw=***z"])");
}

TEST(Filter, a_pattern_may_span_the_members_of_json) {
  EXPECT_EQ(masked({.mask = R"re("pw":"(?P<secret>[^"]*)")re"}, R"({"pw":"1","b":2})"), R"({"pw":"***","b":2})");
  EXPECT_EQ(masked({.mask = "BEGIN.*END"}, R"(["BEGIN","key","END"])"), R"(["***"])");
  EXPECT_EQ(masked({.mask = "pw(?P<secret>.*)"}, R"({"pw":"1"})"), R"({"pw***)");
  EXPECT_EQ(masked({.mask = "^a"}, R"(["a\n"])"), "unchanged");
}

TEST(Filter, a_mask_covers_the_bytes_of_the_member_base64) {
  // "\xE9 pw=12" and "\xE9 pw=***"
  EXPECT_EQ(masked({.mask = R"(pw=(?P<secret>\S+))"}, R"({"base64":"6SBwdz0xMg=="})"), R"({"base64":"6SBwdz0qKio="})");
}

TEST(Filter, escapes_hide_no_secret_at_any_depth_or_in_broken_json) {
  const auto filter = made({{.mask = R"re(pw="(?P<secret>[^"]*)")re"}, {.mask = R"(\b\d{16}\b)"}});
  std::string event = "pw=\"abc\"\n4111111111111111", result = "pw=\"***\"\n***";
  for (int depth = 1; depth <= 8; ++depth) {
    for (std::string* text : {&event, &result}) {
      std::string outer = R"({"m":)";
      append_json_string(outer, *text);
      *text = outer + "}";
    }
    for (const auto& [head, tail] : {std::pair("", ""),
                                     {"INFO \" ", " end"},
                                     {"[\"\xE9\",", "]"},
                                     {R"(["\ud83d",)", R"(,"\ude00\q"])"},
                                     {"[NaN,", R"(,"cut\u00)"}})
      EXPECT_EQ(filter->apply(head + event + tail).masked, head + result + tail);
  }
}

TEST(Filter, no_choice_of_escapes_hides_a_secret) {
  const auto filter = made({{.mask = R"(pw=(?P<secret>\S+))"},
                            {.mask = R"(\bQ{3}\b)"},
                            {.mask = "(?m)^k:Q$"},
                            {.mask = R"re(key "(?P<secret>Q+)")re"},
                            {.mask = "Q+@Q+"}});
  constexpr const char* kWords[] = {"pw=Q/Q", "QQQ", "\nk:Q\n", "key \"QQ\"", "Q@QQ", "text", "\\", "\"", "é"};
  Random random(1);
  for (int round = 0; round < 10'000; ++round) {
    std::string event;
    for (size_t words = 1 + random.below(3); words > 0; --words)
      event.append(kWords[random.below(std::size(kWords))]).append(1, " \n"[random.below(2)]);
    for (size_t depth = 1 + random.below(3); depth > 0; --depth) {
      std::string outer = R"([")";
      for (const char c : event) {
        if (is_alnum_or(c, "=@: \"\\") && c != 'Q' && random.below(15) == 0)
          outer += fmt::format("\\u{:04x}", static_cast<int>(c));
        else
          outer += c == '\n' ? "\\n" : ByteView("\"\\/").contains(c) ? std::string{'\\', c} : std::string{c};
      }
      event = outer + R"(",1])";
    }
    const std::string result = filter->apply(event).masked.value_or(event);
    ASSERT_TRUE(!result.contains('Q') && is_json(result) && result.ends_with(",1]")) << event << "\n" << result;
  }
}

TEST(Filter, flawed_json_keeps_its_other_members) {
  const auto filter = made({{.mask = R"(\d{4})"}, {.mask = R"(pw=(?P<secret>\S+))"}});
  EXPECT_EQ(filter->apply("{\"n\":1234,\"a\":\"\xE9 pw=x\\ud83dy\",\"b\":1}").masked,
            "{\"n\":***,\"a\":\"\xE9 pw=***\",\"b\":1}");
}

TEST(Filter, a_secret_cuts_no_escape_of_json) {
  EXPECT_EQ(masked({.mask = R"(\w+@\w+)"}, R"(["to\nbob@example"])"), R"(["to\n***"])");
  EXPECT_EQ(masked({.mask = R"(\d+)"}, R"(["\u00e9 12"])"), R"(["\u00e9 ***"])");
  EXPECT_EQ(masked({.mask = R"(pw=(?P<secret>\S+))"}, R"(["pw=a\\","b"])"), R"(["pw=***","b"])");
}

TEST(Filter, an_escaped_key_hides_no_value) {
  EXPECT_EQ(masked({.mask = R"re("clé":"(?P<secret>[^"]*)")re"}, R"({"cl\u00e9":"x","b":1})"),
            R"({"cl\u00e9":"***","b":1})");
}

TEST(Filter, a_value_behind_an_escaped_key_may_have_quotes_and_backslashes) {
  const Rule rule{.mask = R"re("(clé|a/b)"\s*:\s*"(?P<secret>(?:[^"\\]|\\.)*)")re"};
  for (const char* key : {R"(cl\u00e9)", R"(a\/b)"}) {
    for (const char* value : {R"(x\"y)", R"(\"x)", R"(x\\\"y)", R"(x\u0022y)", R"(\\u0022\n\u00e9\"x)"}) {
      std::string event = fmt::format(R"({{"{}": "{}"}})", key, value), result = fmt::format(R"({{"{}": "***"}})", key);
      for (int depth = 1; depth <= 8; ++depth) {
        EXPECT_EQ(masked(rule, event), result) << event;
        EXPECT_EQ(masked(rule, "INFO " + event), "INFO " + result) << event;
        for (std::string* text : {&event, &result}) {
          std::string outer = R"({"m":)";
          append_json_string(outer, *text);
          *text = outer + "}";
        }
      }
    }
  }
  // Not nested: there, a backslash at the end also takes the text up to the next quote (docs/redaction.md).
  EXPECT_EQ(masked(rule, R"({"cl\u00e9": "x\\"})"), R"({"cl\u00e9": "***"})");
}

TEST(Filter, escapes_in_a_value_hide_it_from_no_pattern_with_its_key) {
  struct Case {
    const char *pattern, *value, *result;
  };
  for (const auto& [pattern, value, result] :
       {Case{R"re("k":\s*"(?P<secret>[\w\x80-\xff]+)")re", R"(J\u00f6rg)", "***"},
        Case{R"("k":\s*"(?P<secret>[\w\x80-\xff]+))", R"(J\u00f6rg)", "***"},
        Case{R"("k":\s*"clé=(?P<secret>\w+))", R"(cl\u00e9=x)", R"(cl\u00e9=***)"},
        Case{R"("k":\s*"/reset/(?P<secret>\w+))", R"(\/reset\/x)", R"(\/reset\/***)"},
        Case{R"("k":\s*"Bearer\s(?P<secret>\w+))", R"(Bearer\tx)", R"(Bearer\t***)"},
        Case{R"(\Wüber=(?P<secret>\w+))", R"(\u00fcber=x)", R"(\u00fcber=***)"}}) {
    for (const char* next : {"1", R"("\"")", R"("\u00e9")"}) {
      const std::string event = fmt::format(R"({{"k": "{}","n":{}}})", value, next);
      const std::string expected = fmt::format(R"({{"k": "{}","n":{}}})", result, next);
      EXPECT_EQ(masked({.mask = pattern}, event), expected) << pattern;
      EXPECT_EQ(masked({.mask = pattern}, "INFO " + event), "INFO " + expected) << pattern;
    }
  }
}

TEST(Filter, an_escaped_letter_does_not_extend_a_secret_over_a_quote) {
  EXPECT_EQ(masked({.mask = R"(clé=(?P<secret>[^"]+))"}, R"(["\"cl\u00e9=x\" y"])"), R"(["\"cl\u00e9=***\" y"])");
}

void escape_lines(std::string& out, ByteView bytes) {
  for (const char c : bytes) out += c == '\n' ? "\\n" : c == '\\' ? "\\\\" : std::string(1, c);
}

TEST(Filter, patterns_search_an_event_with_and_without_its_escapes) {
  const auto apply = [](const std::vector<Rule>& rules) {
    return made(rules)->apply_escaped("a=1\nb 22\\", escape_lines);
  };
  EXPECT_EQ(apply({{.mask = "(?m)^b"}}).masked, R"(a=1\n*** 22\\)");
  EXPECT_EQ(apply({{.mask = R"(\\nb (?P<secret>\d+))"}}).masked, R"(a=1\nb ***\\)");
  EXPECT_EQ(apply({{.mask = "[a-z]+ "}}).masked, R"(a=1\n***22\\)");
  EXPECT_EQ(apply({{.mask = R"(\d+)", .replace = "<0>"}}).masked, R"(a=<0>\nb <0>\\)");
  // In the escaped form, the first mask takes the key of the second one.
  EXPECT_EQ(apply({{.mask = R"(a=\S+)"}, {.mask = R"(b (?P<secret>\d+))"}}).masked, R"(*** ***\\)");
  for (const char* pattern : {R"(1\nb)", R"(1\\nb)"}) {
    EXPECT_EQ(apply({{.drop = pattern}}).dropped_by, 0U);
    EXPECT_FALSE(apply({{.keep = pattern}}).dropped_by);
  }
}

TEST(Filter, masks_that_change_replacements_have_one_result_in_both_forms) {
  const auto filter = made({{.mask = "ab", .replace = ""},
                            {.mask = "ca", .replace = "bdb"},
                            {.mask = "bb+|dd", .replace = "a"},
                            {.mask = "da|ac", .replace = ""}});
  Random random(1);
  for (int round = 0; round < 2000; ++round) {
    std::string event = "ab", expected;
    while (event.size() < 20) event += "aabbccd\n"[random.below(8)];
    escape_lines(expected, *filter->apply(event).masked);
    EXPECT_EQ(filter->apply_escaped(event, escape_lines).masked, expected) << event;
  }
}

TEST(Filter, a_value_is_masked_but_never_dropped) {
  EXPECT_EQ(made({{.keep = "x", .drop = "a", .mask = "b"}})->mask("ab").masked, "a***");
}

TEST(Filter, a_secret_in_two_pieces_is_masked_in_both) {
  const auto filter = made({{.mask = "a", .replace = "long"}, {.mask = R"(pw=(?P<secret>\d+))"}});
  const ByteView line = "a pw=123456 z";
  for (size_t cut = 1; cut < line.size(); ++cut) {
    const std::string first = *filter->apply(line, 0, cut).masked,
                      second = *filter->apply(line, cut, line.size()).masked;
    EXPECT_EQ(first + second, cut > 5 && cut < 11 ? "long pw=****** z" : "long pw=*** z") << cut;
  }
}

TEST(Filter, masks_lengthen_an_event_by_a_bounded_amount) {
  const std::string event(100'000, 'x');
  const std::string out = masked({.mask = "x", .replace = std::string(64, '#')}, event);
  EXPECT_LE(out.size(), event.size() + Filter::kGrowthMax);
  EXPECT_FALSE(out.contains('x'));
}

TEST(Filter, lines_keep_their_order) {
  Slice lines(std::string("a\n\ndebug\npw\ndebug\nz\n"));
  EXPECT_EQ(made({{.drop = "debug"}, {.mask = "pw"}})->apply_to_lines(lines).dropped, 2U);
  EXPECT_EQ(lines.view(), "a\n\n***\nz\n");
}

TEST(Filter, invalid_rules_are_refused) {
  for (const Rule& rule : {Rule{}, Rule{.keep = "a", .mask = "["}, Rule{.drop = "("}, Rule{.drop = "a", .replace = "b"},
                           Rule{.mask = "a", .replace = "b\nc"}})
    EXPECT_FALSE(Filter::make({rule}));
}

// --- the bound of scanned bytes

constexpr const char* kManualMask = R"((password|token)=(?P<secret>[^&\s]+))";

std::string repeated(ByteView part, size_t count) {
  std::string out;
  while (count-- > 0) out.append(part);
  return out;
}

std::string links(const std::string& token, size_t count) {
  return "[" + repeated(R"({"url":"https://example.org/?token=)" + token + R"("},)", count) + "null]";
}

/// Expects the exact result, at a cost of at most `scans` times the event.
void expect_complete(const std::vector<Rule>& rules, const std::string& event, const std::string& result,
                     size_t scans) {
  const Filter::Outcome outcome = made(rules)->apply(event);
  EXPECT_FALSE(outcome.overrun) << rules[0].mask;
  EXPECT_TRUE(outcome.masked.value_or(event) == result) << rules[0].mask;
  EXPECT_LE(outcome.scanned_bytes, scans * event.size()) << rules[0].mask;
}

TEST(Filter, the_mask_of_the_manual_is_linear_on_compact_json) {
  for (const size_t count : {1'875, 24'102})  // 75 and 965 KiB
    expect_complete({{.mask = kManualMask}}, links("abc", count), links("***", count), 8);
  expect_complete({{.mask = kManualMask}}, links("", 2000), links("", 2000), 8);
  expect_complete({{.mask = kManualMask}}, links("\\tx", 2000), links("***", 2000), 8);
  expect_complete({{.mask = "q.*z|q"}}, links("q", 2000), links("***", 2000), 8);
  expect_complete({{.mask = R"(pw=(?P<secret>\S+)|abc\S*)"}}, links("abc", 2000), links("***", 2000), 8);
  expect_complete({{.mask = "abc.*"}}, links("abc", 2000), links("***", 2000), 8);
}

TEST(Filter, many_matches_and_long_secrets_are_no_overrun) {
  expect_complete({{.mask = kManualMask}}, repeated("token=abc&", 9000), repeated("token=***&", 9000), 8);
  expect_complete({{.mask = kManualMask}}, repeated("token=" + std::string(30'000, 's') + " ", 4),
                  repeated("token=*** ", 4), 8);
  expect_complete({{.mask = R"(\d)", .replace = "#"}}, links(std::string(30'000, '1'), 1),
                  links(std::string(30'000, '#'), 1), 20);
  expect_complete({{.mask = R"(\d*)"}}, repeated("abc 123", 5000), repeated("abc ***", 5000), 20);
}

TEST(Filter, all_rules_may_have_many_matches) {
  std::vector<Rule> rules;
  std::string event, result;
  while (rules.size() < Filter::kRulesMax) {
    const std::string key = "key" + std::to_string(rules.size()) + "=";
    rules.push_back({.mask = key + R"((?P<secret>\S+))"});
    event += '"' + key + "abc\",";
    result += '"' + key + "***\",";
  }
  expect_complete(rules, "[" + repeated(event, 40) + "0]", "[" + repeated(result, 40) + "0]", 8 * rules.size());
}

TEST(Filter, an_overrun_masks_the_rest_of_the_event) {
  const std::string secrets(50'000, 'q');
  for (const size_t rules : {size_t{1}, Filter::kRulesMax}) {
    const auto filter = made(std::vector<Rule>(rules, {.mask = "q.*z|q"}));
    for (const auto& [head, rest] : {std::pair<std::string, std::string>("head ", secrets + " end"),
                                     {R"(["head",")", secrets + R"(","end"])"},

                                     {R"({"base64":")", security::base64_encode(secrets) + R"("})"}}) {
      const Filter::Outcome outcome = filter->apply(head + rest);
      ASSERT_TRUE(outcome.overrun) << head;
      EXPECT_TRUE(outcome.masked->starts_with(head) && outcome.masked->ends_with("***"));
      EXPECT_EQ(outcome.masked->find_first_not_of("*\",", head.size()), std::string::npos) << *outcome.masked;
      EXPECT_LE(outcome.scanned_bytes, (Filter::kScansReserve + rules * Filter::kScansPerRule) * (head + rest).size());
    }
  }
}

TEST(Filter, an_overrun_hides_nothing_from_later_rules) {
  const auto filter = made({{.mask = "q.*z|q"}, {.keep = "END"}, {.mask = "pw=1"}, {.mask = "BEGIN.*END"}});
  EXPECT_EQ(filter->apply(R"(["\u0070w=1","BEGIN key )" + std::string(50'000, 'q') + R"( END"])").masked,
            R"(["***","***)");
}

TEST(Filter, an_overrun_counts_for_each_line_and_piece_that_it_changes) {
  const auto filter = made({{.mask = "q.*z|q"}});
  const std::string line = "head " + std::string(50'000, 'q');
  EXPECT_FALSE(filter->apply(line, 0, 4).overrun);
  EXPECT_EQ(filter->apply(line, 40'000, 41'000).masked, "***");
  Slice lines(line + "\nq\n" + line + "\n");
  EXPECT_EQ(filter->apply_to_lines(lines).overruns, 2U);
}

}  // namespace
}  // namespace ph::filter
