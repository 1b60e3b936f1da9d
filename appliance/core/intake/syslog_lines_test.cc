#include "core/intake/syslog_lines.h"

#include <gtest/gtest.h>

namespace ph::intake {
namespace {

constexpr const char* kSyslogHead = R"({"received":"1970-01-01T00:00:00.000Z","peer":"::1",)";

struct SyslogResult {
  std::string lines;
  SyslogMessageState state;
  size_t overruns = 0;
};

SyslogResult read_syslog(ByteView message, bool json, const std::vector<filter::Rule>& rules = {},
                         size_t line_max = 1000) {
  const auto filter = rules.empty() ? nullptr : filter::Filter::make(rules).value();
  SyslogLines lines(json);
  SyslogResult out;
  syslog::split_message(message, line_max, [&](const syslog::Piece& piece) {
    const auto fields = piece.continued() ? std::nullopt : syslog::parse(piece.bytes());
    const SyslogLines::Line line = lines.make({piece, fields, "::1", {}}, filter.get(), out.state);
    out.lines += line.text;
    out.overruns += line.overrun;
  });
  return out;
}

TEST(syslog_lines, a_message_is_one_line) {
  EXPECT_EQ(read_syslog("<1>a\nb\\n", false).lines, "<1>a#012b\\n\n");
  EXPECT_EQ(read_syslog("<14>1 2027-01-02T03:04:05Z h p 1 m [e a=\"1\" a=\"2\" b=\"\\\"\"][f] x\ny", true).lines,
            std::string(kSyslogHead) +
                R"("facility":"user","severity":"info","time":"2027-01-02T03:04:05Z","host":"h","program":"p",)"
                R"("pid":"1","message_id":"m","data":{"e":{"a":["1","2"],"b":"\""},"f":{}},"message":"x\ny"})"
                "\n");
}

TEST(syslog_lines, bytes_that_are_no_text_are_kept) {
  EXPECT_EQ(read_syslog("gr\xFCn", true).lines,
            std::string(kSyslogHead) + "\"unparsed\":true,\"message\":\"gr\xEF\xBF\xBDn\",\"base64\":\"Z3L8bg==\"}\n");
}

TEST(syslog_lines, patterns_for_the_message_and_for_its_json_mask_each_copy) {
  const std::string expected = read_syslog("<14>1 - h p - - [auth pw=\"***\"] caf\xE9", true).lines;
  for (const char* pattern : {R"re(pw="(?P<secret>(?:[^"\\]|\\.)*)")re", R"re("pw":"(?P<secret>(?:[^"\\]|\\.)*)")re"})
    EXPECT_EQ(read_syslog("<14>1 - h p - - [auth pw=\"a\tb\"] caf\xE9", true, {{.mask = pattern}}).lines, expected);
  EXPECT_EQ(read_syslog(R"(<14>1 - h p - - [auth pw="a\"b"] x)", true, {{.mask = R"(pw=(?P<secret>\S+))"}}).lines,
            read_syslog(R"(<14>1 - h p - - [auth pw="***"] x)", true).lines);
}

TEST(syslog_lines, keep_and_drop_search_both_forms) {
  for (const char* pattern : {"^<15>", R"("severity":"debug")"}) {
    EXPECT_EQ(read_syslog("<15>x", true, {{.drop = pattern}}).lines, "");
    EXPECT_NE(read_syslog("<15>x", true, {{.keep = pattern}}).lines, "");
    EXPECT_EQ(read_syslog("<14>x", true, {{.keep = pattern}}).lines, "");
  }
}

TEST(syslog_lines, a_newline_is_no_part_of_a_number) {
  for (const char* pattern : {R"(\b\d{16}\b)", R"(\d{16})", R"(#012(?P<secret>\d+))"})
    EXPECT_EQ(read_syslog("<1>a\n4111111111111111 b", false, {{.mask = pattern}}).lines, "<1>a#012*** b\n");
}

TEST(syslog_lines, details_have_no_masked_text) {
  const auto details = [](const char* pattern) {
    const auto state = read_syslog("<11>1 1970-01-01T00:00:01Z 10.0.0.1 app - - - x", true, {{.mask = pattern}}).state;
    std::string out = std::to_string(state.time_ns.value_or(0) / 1'000'000'000);
    event::for_each_field(
        state.fields, [&](ByteView name, ByteView value) { out.append(" ").append(name).append("=").append(value); });
    return out;
  };
  EXPECT_EQ(details("x"), "1 host=10.0.0.1 program=app severity=err peer=::1");
  EXPECT_EQ(details(R"(Z (?P<secret>\d+))"), "1 host=***.0.0.1 program=app severity=err peer=::1");
  EXPECT_EQ(details(R"re("(time|program|severity)":"(?P<secret>[^"]*)")re"), "0 host=10.0.0.1 program=*** peer=::1");
}

TEST(syslog_lines, no_cut_of_a_long_message_reveals_a_secret) {
  for (const bool json : {false, true})
    for (const size_t size : {5, 4000, 12'000})
      for (size_t before = 985; before < 1001; ++before) {
        const std::string message = "<1>" + std::string(before, ' ') + "pw=" + std::string(size, 'Q') + " end";
        const SyslogResult result = read_syslog(message, json, {{.mask = R"(pw=(?P<secret>\S+))"}});
        EXPECT_FALSE(result.lines.contains('Q')) << before << " " << size;
        EXPECT_EQ(result.overruns > 0, size == 12'000);
        EXPECT_EQ(event::field_value(result.state.fields, "severity"), "alert");
      }
}

}  // namespace
}  // namespace ph::intake
