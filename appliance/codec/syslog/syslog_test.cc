#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "codec/syslog/framer.h"
#include "codec/syslog/message.h"

namespace ph::syslog {
namespace {

using ::testing::ElementsAre;
using namespace std::string_literals;

/// "time|host|program|pid|sequence|text"
std::string fields(ByteView bytes) {
  const auto m = parse(bytes);
  if (!m) return "unparsed";
  std::string out;
  for (const ByteView field : {m->time, m->host, m->program, m->pid, m->sequence}) out.append(field).append("|");
  return out.append(m->text);
}

TEST(syslog_message, version_1_has_all_fields) {
  const Message m = parse("<165>1 2026-10-11T22:14:15.003Z gw.example app 77 ID47 [a@1 k=\"v\"] \xEF\xBB\xBFtext")
                        .value_or(Message{});
  EXPECT_EQ(facility_name(m), "local4");
  EXPECT_EQ(severity_name(m), "notice");
  EXPECT_EQ(m.message_id, "ID47");
  EXPECT_EQ(m.data, "[a@1 k=\"v\"]");
  EXPECT_EQ(m.text, "text");
  EXPECT_EQ(fields("<13>1 2026-10-11T22:14:15Z gw app 77 - - a b"), "2026-10-11T22:14:15Z|gw|app|77||a b");
  EXPECT_EQ(fields("<0>1 - - - - - -"), "|||||");
}

TEST(syslog_message, parameters_lose_their_escapes) {
  std::vector<std::string> found;
  for_each_parameter(parse(R"(<1>1 - - - - - [a x="q\"\]\\" x="c:\d" y=""][b] [no data])").value_or(Message{}).data,
                     [&](ByteView element, ByteView name, const std::string& value) {
                       found.push_back(std::string(element).append(".").append(name).append("=").append(value));
                     });
  EXPECT_THAT(found, ElementsAre(R"(a.x=q"]\)", R"(a.x=c:\d)", "a.y=", "b.="));
}

TEST(syslog_message, traditional_headers_may_lack_each_part) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<34>Oct 11 22:14:15 gw su: failed", "Oct 11 22:14:15|gw|su|||failed"},
      {"<34>Oct  1 02:04:05 gw sshd[12]: a: b", "Oct  1 02:04:05|gw|sshd|12||a: b"},
      {"<34>Oct 1 2:04:05 sshd[12]: no host", "Oct 1 2:04:05||sshd|12||no host"},
      {"<34>Oct 11 22:14:15 CRON: no host", "Oct 11 22:14:15||CRON|||no host"},
      {"<34>Oct 11 22:14:15 fe80::1 postfix/smtpd[9]: x", "Oct 11 22:14:15|fe80::1|postfix/smtpd|9||x"},
      {"<34>Oct 11 22:14:15 10.0.0.1 link is down", "Oct 11 22:14:15|10.0.0.1||||link is down"},
      {"<34>Oct 11 22:14:15 2026 sw1 app: x", "Oct 11 22:14:15 2026|sw1|app|||x"},
      {"<34>2026-10-11T22:14:15.5+02:00 gw app[1]:x", "2026-10-11T22:14:15.5+02:00|gw|app|1||x"},
      {"<30>2026:12:26-10:00:00 utm ulogd[1]: x", "2026:12:26-10:00:00|utm|ulogd|1||x"},
      {"<34>dnsmasq[3]: no time", "||dnsmasq|3||no time"},
      {"<34>only text here", "|||||only text here"},
      {"<34>http://example/ is down", "|||||http://example/ is down"},
      {"<189>date=2026-10-11 time=22:14:15 devname=\"fw\"", "|||||date=2026-10-11 time=22:14:15 devname=\"fw\""},
      {"<34>", "|||||"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, headers_of_cisco_have_numbers_and_mnemonics) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<189>123: *Mar  1 18:46:11.123: %SYS-5-CONFIG_I: done", "Mar  1 18:46:11.123||SYS-5-CONFIG_I||123|done"},
      {"<189>7: sw1: .Mar  1 2026 18:46:11 CEST: %LINK-3-UPDOWN: up",
       "Mar  1 2026 18:46:11 CEST|sw1|LINK-3-UPDOWN||7|up"},
      {"<189>7: sw1: 000045: Mar  1 18:46:11: %LINK-3-UPDOWN: up", "Mar  1 18:46:11|sw1|LINK-3-UPDOWN||7|up"},
      {"<189>7: %SYS-5-RELOAD: now", "||SYS-5-RELOAD||7|now"},
      {"<166>Oct 11 2026 22:14:15 asa1 : %ASA-6-302013: built", "Oct 11 2026 22:14:15|asa1|ASA-6-302013|||built"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, an_incomplete_header_of_version_1_ends_where_it_is_invalid) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<134>1 1766743200.123456 MX84 flows src=1.2.3.4 dst=x y", "1766743200.123456|MX84|flows|||src=1.2.3.4 dst=x y"},
      {"<134>1 2026-12-26T10:00:00Z host app web.1 - State changed",
       "2026-12-26T10:00:00Z|host|app|web.1||State changed"},
      {"<13>1 - - - - - [a x=\"", "|||||[a x=\""},
      {"<13>1 - - - - - [a]x", "|||||[a]x"},
      {"<13>1 - gw", "|||||gw"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, an_invalid_priority_is_not_parsed) {
  for (const ByteView bytes : {"", "text", "<>x", "<192>x", "<1234>x", "<13"})
    EXPECT_EQ(fields(bytes), "unparsed") << bytes;
}

/// Returns the messages of a stream that arrives in parts of each size. Further pieces begin with '+'.
std::vector<std::string> framed(ByteView stream, size_t size_max = 100) {
  std::vector<std::string> whole;
  for (size_t step = stream.size(); step > 0; --step) {
    std::vector<std::string> out;
    const Framer::Receiver add = [&](ByteView message, bool continued) {
      if (!message.empty()) out.push_back((continued ? "+" : "") + std::string(message));
    };
    Framer framer(size_max);
    for (size_t at = 0; at < stream.size(); at += step) framer.feed(stream.substr(at, step), add);
    framer.finish(add);
    if (step == stream.size()) whole = out;
    EXPECT_EQ(out, whole) << "parts of " << step;
  }
  return whole;
}

TEST(syslog_framer, each_frame_has_its_own_framing) {
  EXPECT_THAT(framed("<1>a\n6 <2>b\nc<3>d\r\n<4>e\0<5>f\n\0005 <6>g\n\n<7>h"s),
              ElementsAre("<1>a", "<2>b\nc", "<3>d", "<4>e", "<5>f", "<6>g", "<7>h"));
}

TEST(syslog_framer, a_line_that_begins_with_a_number_is_no_counted_frame) {
  EXPECT_THAT(framed("2026 was\n12: x\n0 <1>a\n1234567890 <1>b\n42"),
              ElementsAre("2026 was", "12: x", "0 <1>a", "1234567890 <1>b", "42"));
}

TEST(syslog_framer, a_long_message_is_passed_on_in_pieces) {
  EXPECT_THAT(framed("<1>abcdefgh3 <x\n12 <2>abcdefghi<3>abcdefgh\n", 11),
              ElementsAre("<1>abcdefgh", "+3 <x", "<2>abcdefgh", "+i", "<3>abcdefgh"));
}

TEST(syslog_framer, a_cut_counted_frame_is_kept) {
  EXPECT_THAT(framed("999999999 <1>cut"), ElementsAre("<1>cut"));
}

}  // namespace
}  // namespace ph::syslog
