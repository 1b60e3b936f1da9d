#include "core/agent/multiline.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace ph::agent {
namespace {

std::shared_ptr<const Multiline> dated(size_t lines_max = 1000, size_t bytes_max = 64 * 1024) {
  return Multiline::make({"\\d{4}-\\d\\d-\\d\\d ", lines_max, bytes_max}).value();
}

DecodedLines events_of(const Multiline& m, SourceBytes source, bool last) {
  source.line_max = 1 << 20;
  DecodedLines out = decode_lines(source);
  m.join(out, source, last);
  return out;
}

std::string joined(std::string_view lines) {
  std::string out;
  append_escaped(out, lines.substr(0, lines.size() - 1));
  return out + "\n";
}

/// `plain`: bytes of the leading events that need no escapes. `whole`: without those, the bytes of the first event.
void expect_cut(const Multiline& m, std::string_view lines, bool last, size_t plain, size_t whole) {
  const DecodedLines events = events_of(m, {lines}, last);
  const auto first = std::ranges::find_if(events.lines, needs_escapes, &DecodedLines::Line::text);
  EXPECT_EQ(first == events.lines.begin() ? 0 : first[-1].source_end, plain) << lines;
  EXPECT_EQ(plain == 0 && !events.lines.empty() ? events.lines[0].source_end : 0, whole) << lines;
}

std::vector<std::string> texts_of(const DecodedLines& events) {
  std::vector<std::string> out;
  for (const auto& line : events.lines) out.emplace_back(line.text);
  return out;
}

}  // namespace

TEST(Multiline, single_lines_leave_as_they_are_up_to_the_last_which_may_go_on) {
  expect_cut(*dated(), "2024-01-01 a\n2024-01-01 b\n2024-01-01 c\n", false, 26, 0);
  expect_cut(*dated(), "2024-01-01 a\n2024-01-01 b\n2024-01-01 c\n", true, 39, 0);
  expect_cut(*dated(), "2024-01-01 a\n", false, 0, 0);
}

TEST(Multiline, lines_that_do_not_match_belong_to_the_one_before) {
  const std::string trace = "2024-01-01 a\n  at x\n  at y\n";
  expect_cut(*dated(), trace, false, 0, 0);
  expect_cut(*dated(), trace, true, 0, trace.size());
  expect_cut(*dated(), trace + "2024-01-02 b\n", false, 0, trace.size());
  expect_cut(*dated(), "2024-01-01 z\n" + trace + "2024-01-02 b\n", false, 13, 0);
  EXPECT_EQ(joined(trace), "2024-01-01 a\\n  at x\\n  at y\n");
}

TEST(Multiline, a_file_that_begins_within_an_event_loses_nothing) {
  expect_cut(*dated(), "  at y\n2024-01-01 a\n2024-01-02 b\n", false, 20, 0);
}

TEST(Multiline, the_pattern_holds_for_the_beginning_of_a_line_alone) {
  expect_cut(*dated(), "2024-01-01 a\nsee 2024-01-01 b\n2024-01-01 c\n", false, 0, 30);
}

TEST(Multiline, a_backslash_is_escaped_also_in_an_event_of_one_line) {
  expect_cut(*dated(), "2024-01-01 a\\n\n2024-01-01 b\n", false, 0, 15);
  EXPECT_EQ(joined("a\\n\n"), "a\\\\n\n");
}

TEST(Multiline, bounds_end_an_event) {
  std::string lines = "2024-01-01 a\n";
  for (int i = 0; i < 20; ++i) lines += "  more\n";
  expect_cut(*dated(5), lines, false, 0, 13 + 4 * 7);
  expect_cut(*dated(1000, 40), lines, false, 0, 13 + 3 * 7);
  expect_cut(*dated(1), lines, true, lines.size(), 0);
  expect_cut(*dated(1000, 5), "2024-01-01 a\n", false, 13, 0);
}

TEST(Multiline, whatever_is_cut_ends_at_a_line_and_everything_leaves) {
  Random random(3);
  for (int round = 0; round < 300; ++round) {
    std::string lines;
    for (uint64_t n = 1 + random.below(30); n-- > 0;)
      lines +=
          (random.below(2) ? "2024-01-01 " : "  ") + std::string(random.below(20), random.below(9) ? 'x' : '\\') + "\n";
    const auto m = dated(1 + random.below(10), 1 + random.below(100));
    std::string_view rest = lines;
    while (!rest.empty()) {
      const size_t size = events_of(*m, {rest}, true).lines.at(0).source_end;
      ASSERT_GT(size, 0u);
      ASSERT_LE(size, rest.size());
      ASSERT_EQ(rest[size - 1], '\n');
      ASSERT_EQ(count_newlines(joined(rest.substr(0, size))), 1u);
      rest.remove_prefix(size);
    }
  }
}

TEST(Multiline, a_line_of_json_stays_json) {
  EXPECT_FALSE(needs_escapes(R"({"a":"say \"hi\"\n"})"));
  EXPECT_FALSE(needs_escapes(R"({"a":"\ud83d"})"));
  EXPECT_TRUE(needs_escapes(R"({"a":"C:\dir"})"));
  EXPECT_EQ(unescaped(R"({"a":"\n"})"), R"({"a":"\n"})");
  EXPECT_EQ(unescaped(R"(a\\n\nb)"), "a\\n\nb");
}

TEST(Multiline, each_stream_is_joined_alone_and_a_silent_one_delays_the_other_for_the_timeout) {
  std::string file =
      "2026-01-01T00:00:00.1Z stderr F 2024-01-01 error\n2026-01-01T00:00:00.2Z stdout F 2024-01-01 a\n"
      "2026-01-01T00:00:00.3Z stderr F   at x\n2026-01-01T00:00:00.4Z stdout F 2024-01-01 b\n";
  EXPECT_EQ(texts_of(events_of(*dated(), {.bytes = file, .format = LogFormat::cri}, false)),
            std::vector<std::string>{"2024-01-01 a"});
  file += "2026-01-01T00:00:01.4Z stdout F 2024-01-01 c\n";
  const DecodedLines events = events_of(*dated(), {.bytes = file, .format = LogFormat::cri}, false);
  ASSERT_EQ(texts_of(events), (std::vector<std::string>{"2024-01-01 a", "2024-01-01 error\n  at x", "2024-01-01 b"}));
  EXPECT_EQ(events.lines[1].time_ns, 1'767'225'600'100'000'000);
}

TEST(Multiline, a_read_from_the_end_of_any_event_finds_the_same_later_events) {
  Random random(4);
  for (int round = 0; round < 300; ++round) {
    std::string file;
    for (int n = 0; n < 30; ++n) {
      file += "2026-01-01T00:00:0" + std::to_string(n / 4) +
              (n == 28 || (n < 28 && random.below(2)) ? "Z stdout" : "Z stderr");
      file += n < 28 && random.below(6) == 0 ? " P " : " F ";
      file += (random.below(3) ? "  <" : "2024-01-01 <") + std::to_string(n) + "\n";
    }
    const auto m = dated(1 + random.below(6), 1 + random.below(100));
    const DecodedLines all = events_of(*m, {.bytes = file, .format = LogFormat::cri}, true);
    std::vector<std::string> later = texts_of(all);
    size_t records = 0;
    for (const auto& event : all.lines) {
      records += std::ranges::count(event.text, '<');
      later.erase(later.begin());
      const ByteView bytes = file;
      SourceBytes rest{.bytes = bytes.substr(event.source_end), .position = event.source_end, .format = LogFormat::cri};
      if (event.parts_before || random.below(2)) rest.before = bytes.substr(0, event.source_end);
      ASSERT_EQ(texts_of(events_of(*m, rest, true)), later) << file << event.source_end;
    }
    ASSERT_EQ(records, 30U) << file;
  }
}

TEST(Multiline, a_bad_pattern_is_an_error) {
  EXPECT_EQ(Multiline::make({"(", 1, 1}).error().code.name(), "agent.bad_pattern");
  EXPECT_EQ(Multiline::make({"(a)\\1", 1, 1}).error().code.name(), "agent.bad_pattern");
}

TEST(Multiline, lines_are_bytes_and_need_not_be_utf_8) {
  const auto m = Multiline::make({".\xE9 ", 10, 1000}).value();
  expect_cut(*m, "\xFF\xE9 a\n more\n\xE4\xE9 b\n", false, 0, 11);
}

TEST(Multiline, no_pattern_takes_for_ever_over_a_line_that_almost_matches) {
  const auto m = Multiline::make({"(a+)+:", 10, 64 * 1024}).value();
  const std::string lines = "a:\n" + std::string(Multiline::kLookMax, 'a') + "\naa: b\n";
  expect_cut(*m, lines, false, 0, lines.size() - 6);
}

}  // namespace ph::agent
