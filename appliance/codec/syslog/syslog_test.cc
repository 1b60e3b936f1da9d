#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "base/random.h"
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
                     [&](ByteView element, ByteView name, ByteView value) {
                       found.push_back(std::string(element).append(".").append(name).append("="));
                       while (!value.empty()) found.back() += take_unescaped(value);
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
      {"<34>Oct 11 22:14:15 10.0.0.1 link is down", "Oct 11 22:14:15|10.0.0.1|link|||is down"},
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

TEST(syslog_message, devices_bend_the_traditional_header) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<9>May  4 08:09:10 nas backup:done", "May  4 08:09:10|nas|backup|||done"},
      {"<9>May  4 08:09:10 backup:all done", "May  4 08:09:10||backup|||all done"},
      {"<9>backup:done", "||backup|||done"},
      {"<9>May  4 08:09:10 nas backup is done", "May  4 08:09:10|nas|backup|||is done"},
      {"<9>May  4 08:09:10 nas", "May  4 08:09:10|nas||||"},
      {"<9>nas backup[4]: done", "|nas|backup|4||done"},
      {"May  4 08:09:10 nas backup[4]: done", "May  4 08:09:10|nas|backup|4||done"},
      {"1 2026-05-04T08:09:10Z nas backup - - - done", "2026-05-04T08:09:10Z|nas|backup|||done"},
      {"<9>JAN 04 08:09:10. nas backup: done", "JAN 04 08:09:10.|nas|backup|||done"},
      {"<9>May  4 08:09:10 CEST nas backup: done", "May  4 08:09:10 CEST|nas|backup|||done"},
      {"<9>May  4 08:09:10 UTC 2026 nas backup: done", "May  4 08:09:10 UTC 2026|nas|backup|||done"},
      {"<9>2026-05-04 08:09:10 -0700 nas backup: done", "2026-05-04 08:09:10 -0700|nas|backup|||done"},
      {"<9>May  4 08:09:10 NAS backup: done", "May  4 08:09:10|NAS|backup|||done"},
      {"<9>May  4 08:09:10: nas backup: done", "May  4 08:09:10|nas|backup|||done"},
      {"<9>May  4 08:09:10 Message forwarded from nas: su: x", "May  4 08:09:10|nas|su|||x"},
      {"<9>sw1: May  4 08:09:10: %SYS-5-RELOAD: now", "May  4 08:09:10|sw1|SYS-5-RELOAD|||now"},
      {"<9>: sw1: *May  4 08:09:10: %SYS-5-RELOAD: now", "May  4 08:09:10|sw1|SYS-5-RELOAD|||now"},
      {"<9>: 2026 May  4 08:09:10 UTC: %VSHD-5-X: y", "2026 May  4 08:09:10 UTC||VSHD-5-X|||y"},
      {"<9>backup: May  4 08:09:10 done", "||backup|||May  4 08:09:10 done"},
      {"<9>write failed: full", "|||||write failed: full"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, a_line_of_an_application_has_no_header) {
  for (const ByteView line : {"2027-01-02 03:04:05 INFO started the worker",
                              "2027-01-02 03:04:05,123 INFO worker: started",
                              "2027-01-02 03:04:05 INFO worker[3]: started",
                              "2027-01-02 03:04:05 request failed: timeout",
                              "2027-01-02 03:04:05 worker[3]: started",
                              "2027-01-02 03:04:05 [main] started",
                              "2027-01-02 03:04:05.678 UTC [77] LOG:  checkpoint",
                              "2027-01-02 03:04:05",
                              "2027-01-02T03:04:05Z request failed: timeout",
                              "2027-01-02T03:04:05+01:00 started the worker",
                              "2027-01-02T03:04:05+01:00 warn worker: slow",
                              "Jan  2 03:04:05 started the worker",
                              "Jan  2 03:04:05 ERROR: disk full",
                              "1 2027-01-02 03:04:05 INFO started the worker - now",
                              "1 2027-01-02T03:04:05Z INFO started the first worker",
                              "12: Jan  2 03:04:05 note: a numbered line",
                              "ValueError: no number",
                              "backup: done",
                              "INFO[0000] started",
                              "items[3] is empty",
                              "items[key]: empty",
                              "Started worker[3]: ok"})
    EXPECT_EQ(fields(line), "unparsed") << line;
}

TEST(syslog_message, a_clear_header_needs_no_priority) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"Jan  2 03:04:05 nas kernel: up", "Jan  2 03:04:05|nas|kernel|||up"},
      {"Jan  2 03:04:05 CRON[4]: up", "Jan  2 03:04:05||CRON|4||up"},
      {"2027-01-02T03:04:05.678+01:00 nas kernel: up", "2027-01-02T03:04:05.678+01:00|nas|kernel|||up"},
      {"2027-01-02T03:04:05Z nas postfix/smtpd[9]: up", "2027-01-02T03:04:05Z|nas|postfix/smtpd|9||up"},
      {"dnsmasq[3]: up", "||dnsmasq|3||up"},
      {"123: *Mar  1 18:46:11: %SYS-5-CONFIG_I: done", "Mar  1 18:46:11||SYS-5-CONFIG_I||123|done"},
      {"1 2027-01-02T03:04:05Z nas app 7 - [a b=\"c\"] up", "2027-01-02T03:04:05Z|nas|app|7||up"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, the_first_word_of_an_application_is_no_program) {
  for (const char* text :
       {"2027-01-02 03:04:05 INFO started the worker", "2027-01-02 03:04:05,123 INFO worker: started",
        "2027-01-02 03:04:05 request failed: timeout", "2027-01-02 03:04:05 +0100 WARN pool: empty",
        "2027-01-02 03:04:05 +0100 started the worker"})
    EXPECT_EQ(fields("<14>"s + text), "|||||"s + text);
  EXPECT_EQ(fields("<14>2027-01-02 03:04:05 nas backup[4]: done"), "2027-01-02 03:04:05|nas|backup|4||done");
  EXPECT_EQ(fields("<14>Jan  2 03:04:05 INFO started the worker"), "Jan  2 03:04:05|||||INFO started the worker");
  EXPECT_EQ(fields("<14>INFO:root:started"), "|||||INFO:root:started");
}

TEST(syslog_message, routers_of_cisco_and_huawei_have_a_host) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<187>41: pe1 RP/0/RSP0/CPU0:Jan  2 03:04:05.678 UTC: ifmgr[130]: %PKT_INFRA-LINK-3-UPDOWN : down",
       "Jan  2 03:04:05.678 UTC|pe1|ifmgr|130|41|%PKT_INFRA-LINK-3-UPDOWN : down"},
      {"<187>pe1 LC/0/0/CPU0:2027 Jan  2 03:04:05.678 : fia[1]: x", "2027 Jan  2 03:04:05.678|pe1|fia|1||x"},
      {"<187>41: 0/RP0/ADMIN0:Jan  2 03:04:05 PKT: envmon[7]: x", "Jan  2 03:04:05||envmon|7|41|x"},
      {"<188>2027-01-02 03:04:05 sw1 %%01IFNET/4/LINK_STATE(l)[9]:The line is down",
       "2027-01-02 03:04:05|sw1|IFNET/4/LINK_STATE||9|The line is down"},
      {"<188>2027-1-2 03:04:05.120.1+08:00 DST Core/1 %%01SHELL/5/CMD(s):a b",
       "2027-1-2 03:04:05.120.1+08:00 DST|Core/1|SHELL/5/CMD|||a b"},
      {"<188>Jan  2 2027 03:04:05 sw1 %%01SEC/4/X(l)[0]:a", "Jan  2 2027 03:04:05|sw1|SEC/4/X||0|a"},
      {"<190>Jan  2 03:04:05 2027 H3C %%10SHELL/6/SHELL_CMD: a", "Jan  2 03:04:05 2027|H3C|SHELL/6/SHELL_CMD|||a"}};
  for (const auto& [bytes, expected] : cases) EXPECT_EQ(fields(bytes), expected) << bytes;
}

TEST(syslog_message, a_text_that_only_resembles_a_header_stays_whole) {
  const std::vector<std::string> first = {
      "1",      "1 -",          "2",          "404:",       "12: 7:", "ERROR:",
      "warn:",  "INFO",         "a[3]",       "row[id]:",   "10:30",  "1 1766743200",
      "Jan  2", "1 2027-01-02", "see A/B/C:", "2027-01-02", "%%01",   ":"};
  const std::vector<std::string> words = {"job", "has", "failed", "today", "on", "host", "x=1", "[main]", "it,"};
  Random random(97);
  for (int round = 0; round < 20'000; ++round) {
    std::string text = first[random.below(first.size())];
    for (size_t left = 1 + random.below(8); left > 0; --left) text += " " + words[random.below(words.size())];
    if (text.starts_with("1 - ")) std::erase(text, '[');  // five fields and structured data are a valid header
    ASSERT_EQ(fields("<14>" + text), "|||||" + text);
    ASSERT_EQ(fields(text), "unparsed") << text;
    for (const char* head : {"<14>1 2027-01-02T03:04:05Z nas app 7 - - ", "<14>Jan  2 03:04:05 nas app[7]: "})
      ASSERT_THAT(fields(head + text), ::testing::EndsWith("|nas|app|7||" + text));
  }
  EXPECT_EQ(fields("<14>1 2027-01-02T03:04:05Z job has failed today again"),
            "2027-01-02T03:04:05Z|||||job has failed today again");
}

TEST(syslog_message, structured_text_has_no_tag) {
  for (const char* text : {"CEF:0|a|b", R"({"a":1})", "a=1 b=2", "1,2026/05/04 08:09", "https://a/ b", "fe80::1 up"})
    EXPECT_EQ(fields("<9>May  4 08:09:10 nas "s + text), "May  4 08:09:10|nas||||"s + text);
}

TEST(syslog_message, a_time_needs_a_certain_zone) {
  const WallTime now = std::chrono::sys_days(std::chrono::year(2027) / 1 / 1);
  EXPECT_EQ(rfc3339_of("Dec 31 23:59:58.5 UTC", now), "2026-12-31T23:59:58.500000000Z");
  EXPECT_EQ(rfc3339_of("JAN  1 1:00:00 +0200", now - 1s), "2027-01-01T01:00:00.000000000+0200");
  EXPECT_EQ(rfc3339_of("May  4 2020 08:09:10 GMT", now), "2020-05-04T08:09:10.000000000Z");
  EXPECT_EQ(rfc3339_of("May  4 08:09:10", now) + rfc3339_of("May  4 08:09:10 CST", now), "");
}

TEST(syslog_message, an_incomplete_header_of_version_1_ends_where_it_is_invalid) {
  const std::pair<ByteView, ByteView> cases[] = {
      {"<134>1 1766743200.123456 MX84 flows src=1.2.3.4 dst=x y", "1766743200.123456|MX84|flows|||src=1.2.3.4 dst=x y"},
      {"<134>1 2026-12-26T10:00:00Z host app web.1 - State changed",
       "2026-12-26T10:00:00Z|host|app|web.1||State changed"},
      {"<13>1 - - - - - [a x=\"", "|||||[a x=\""},
      {"<13>1 - - - - - [a]x", "|||||[a]x"},
      {"<13>1 - gw", "|||||1 - gw"}};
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
    const Framer::Receiver add = [&](const Piece& piece) {
      out.push_back((piece.continued() ? "+" : "") + std::string(piece.bytes()));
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

TEST(syslog_framer, a_zero_byte_ends_a_message_only_before_another_one) {
  EXPECT_THAT(framed("<1>a\0b\0\0<c\00012 x\n<2>d\0\n<3>e\0\0<4>f\0{}\0{}\0"s),
              ElementsAre("<1>a\0b\0\0<c\00012 x"s, "<2>d", "<3>e", "<4>f\0{}"s, "{}"));
}

TEST(syslog_framer, a_line_that_begins_with_a_number_is_no_counted_frame) {
  EXPECT_THAT(framed("2026 was\n12: x\n0 <1>a\n1234567890 <1>b\n42"),
              ElementsAre("2026 was", "12: x", "0 <1>a", "1234567890 <1>b", "42"));
}

TEST(syslog_framer, a_long_message_is_passed_on_in_pieces) {
  EXPECT_THAT(framed("<1>abcdefgh3 <x\n12 <2>abcdefghi<3>abcdefgh\n", 11),
              ElementsAre("<1>abcdefgh", "+3 <x", "<2>abcdefgh", "+i", "<3>abcdefgh"));
}

TEST(syslog_framer, a_piece_does_not_end_within_a_character) {
  EXPECT_THAT(framed("<1>ab€€€ü🚚\n", 7), ElementsAre("<1>ab", "+€€", "+€ü", "+🚚"));
}

TEST(syslog_framer, the_context_of_a_piece_does_not_depend_on_the_reads) {
  std::string message = "<1>";
  while (message.size() < 20'000) message += std::to_string(message.size());
  for (const size_t step : {1, 999, 30'000}) {
    size_t place = 0;
    const Framer::Receiver check = [&](const Piece& piece) {
      EXPECT_EQ(piece.first, std::min(place, Piece::kContextMin));
      EXPECT_EQ(piece.context, message.substr(place - piece.first, piece.first + 1000 + Piece::kContextMin));
      EXPECT_EQ(piece.has_end, message.ends_with(piece.context));
      place += piece.bytes().size();
    };
    Framer framer(1000);
    for (size_t at = 0; at < message.size(); at += step) framer.feed(ByteView(message).substr(at, step), check);
    framer.finish(check);
    EXPECT_EQ(place, message.size());
  }
}

TEST(syslog_framer, a_cut_counted_frame_is_kept) {
  EXPECT_THAT(framed("999999999 <1>cut"), ElementsAre("<1>cut"));
}

}  // namespace
}  // namespace ph::syslog
