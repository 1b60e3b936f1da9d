// Single records: their details, their faults, and their form in MessagePack.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/base64.h"
#include "core/intake/body_lines.h"
#include "core/intake/json_parts.h"
#include "core/intake/msgpack_lines.h"
#include "core/intake/sender_shares.h"

namespace ph::intake {
namespace {

using ::testing::HasSubstr;

TEST(lines, details_stay_with_their_lines_through_a_filter) {
  std::string fields;
  event::put_field(fields, "host", "a");
  LinesBuilder builder;
  builder.add("plain\n", {});
  builder.add("noise\n", {1});
  builder.add("pin=123456\n", {2, fields});
  builder.add(Lines{"", Slice("\n"), 1});
  Lines lines = builder.take("c");
  apply_filter(*filter::Filter::make({{.drop = "noise", .mask = R"(\d+)"}}).value(), lines);
  EXPECT_EQ(lines.text.view(), "plain\npin=***\n\n");
  EXPECT_EQ(lines.received(), 4U);
  ASSERT_EQ(lines.table->lines(), 3U);
  EXPECT_EQ(lines.table->details(0), event::Details{});
  EXPECT_EQ(lines.table->details(1), (event::Details{2, fields}));
  EXPECT_EQ(lines.table->position(3), lines.text.size());
  EXPECT_GT(lines.memory(), lines.text.size());
}

TEST(sender_shares, busy_senders_leave_room_for_a_quiet_one) {
  SenderShares shares;
  shares.set_limit(1'000'000);
  SenderShares::Charges charges;
  for (int turn = 0; turn < 10'000; ++turn)
    for (const ByteView sender : {"a", "b", "a"})
      if (shares.has_room(sender)) shares.charge(sender, 100, charges);
  EXPECT_FALSE(shares.has_room("a") || shares.has_room("b"));
  shares.charge("quiet", 10'000, charges);
  EXPECT_TRUE(shares.has_room("quiet"));
  shares.release(charges);
  EXPECT_TRUE(shares.has_room("a"));
}

TEST(json_parts, only_halves_of_pairs_are_replaced) {
  EXPECT_EQ(without_half_pairs(R"(\ud83d\ude00 \\ud83d \u00e4 \ud8)"), std::nullopt);
  EXPECT_EQ(without_half_pairs(R"(\uDE00\ud83d\ud83d\ude00\ud83d)"), R"(\ufffd\ufffd\ud83d\ude00\ufffd)");
}

std::string good_and_bad(std::string body, BodyFormat format) {
  BadRecords bad;
  const auto lines = body_lines(Slice(std::move(body)), format, 20, bad);
  return lines ? std::string(lines->view()) + "|" + bad.lines : lines.error().detail;
}

TEST(bad_records, cost_only_themselves) {
  EXPECT_EQ(good_and_bad("123456789012345678901\n12345678901234567890\n123456789012345678902", BodyFormat::lines),
            "12345678901234567890\n|123456789012345678901\n123456789012345678902\n");
  EXPECT_EQ(good_and_bad("1\n{\"a\n2", BodyFormat::ndjson), "1\n2\n|{\"a\n");
  EXPECT_EQ(good_and_bad("[[1, 2], {\"],\":\nNaN}, 3] {\"a\":1,} {}", BodyFormat::json),
            "[1,2]\n3\n{}\n|{\"],\": NaN}\n{\"a\":1,}\n");
  EXPECT_EQ(good_and_bad("[1, {", BodyFormat::json), "1\n|{\n");
  EXPECT_EQ(good_and_bad(R"([1, "a": "x,y", NaN, 2, 3)", BodyFormat::json), "1\n2\n|\"a\": \"x,y\"\nNaN\n3\n");
  EXPECT_EQ(good_and_bad("1 2\n\"key\": \"value\"\n3", BodyFormat::json), "1\n2\n3\n|\"key\": \"value\"\n");
}

TEST(bad_records, a_record_of_json_may_be_cut_anywhere) {
  const std::string good = R"({"n":1})", whole = R"({"n":{"a":["x"]},"b":"y"})";
  for (size_t size = 1; size < whole.size(); ++size) {
    const std::string cut = whole.substr(0, size);
    const std::string expected =
        fmt::format("{0}\n{0}\n{0}\n|{1}\n", good, cut.substr(0, cut.find_last_not_of(',') + 1));
    for (const char* form : {"{0}\n{1}\n{0}\n{0}", "{0}{1}{0}{0}", "[{0},{1},{0},{0}]", "[{0},{0},{0},{1}"})
      EXPECT_EQ(good_and_bad(fmt::format(fmt::runtime(form), good, cut), BodyFormat::json), expected) << form;
  }
}

std::string packed(std::string hex) {
  std::erase(hex, ' ');
  std::string out;
  for (size_t i = 0; i < hex.size(); i += 2)
    out.push_back(static_cast<char>(hex_digit(hex[i]) * 16 + hex_digit(hex[i + 1])));
  return out;
}

std::string unpacked(const std::string& body, const MsgpackOptions& options = {1000, 10'000}) {
  BadRecords bad;
  const auto lines = msgpack_lines(body, options, bad);
  if (bad.first_fault) return bad.first_fault->to_string();
  return lines ? std::string(lines->text.view()) : lines.error().to_string();
}

TEST(msgpack_lines, values_keep_their_types_and_each_truncation_is_refused) {
  const std::string body = packed(
      "81 07 dc000d c0 c3 ff d1ff00 cfffffffffffffffff ca3dcccccd cb4000000000000000 d902220a c40161 c401ff d40561"
      "d7ff0000000400000002 de0000");
  EXPECT_EQ(unpacked(body), R"({"7":[null,true,-1,-256,18446744073709551615,0.1,2.0,"\"\n","a",{"base64":"/w=="},)"
                            R"({"type":5,"base64":"YQ=="},"1970-01-01T00:00:02.000000001Z",{}]})"
                            "\n");
  for (size_t size = 1; size < body.size(); ++size)
    EXPECT_THAT(unpacked(body.substr(0, size)), HasSubstr("intake.malformed"));
}

TEST(msgpack_lines, entries_of_fluent_bit_keep_their_time_and_their_group) {
  const std::string body = packed(
      "9292 d700ffffffff00000000 80 81a16701  9292 d7000000000500000007 81a16d02 81a16b03"
      "9292 d700fffffffe00000000 80 80  92 06 80  92 07 81a464617465c0  92 80 80");
  EXPECT_EQ(unpacked(body), R"({"date":5.000000007,"__group":{"g":1},"__metadata":{"m":2},"k":3})"
                            "\n{\"date\":6.000000000}\n{\"date\":null}\n{}\n{}\n");
  BadRecords bad;
  EXPECT_EQ(msgpack_lines(body, {1000, 10'000}, bad)->table->details(0).time_ns, 5'000'000'007);
}

TEST(msgpack_lines, a_bad_entry_costs_only_itself) {
  const std::string good = packed("9292 d7000000000500000007 80 81a16b03");
  for (const char* hex : {"9292 d7000000000500000007 80 819003", "9292 d7000000000500000007 80 81a16bc1",
                          "9292 d7000000000500000007 80 81a16bd9ff", "9292 d7000000000500000007 c1", "07"}) {
    BadRecords bad;
    const std::string body = std::string(good).append(packed(hex)).append(good).append(good);
    EXPECT_EQ(msgpack_lines(body, {1000, 10'000}, bad).value().count, 3U) << hex;
    EXPECT_EQ(bad.lines, R"({"base64":")" + security::base64_encode(packed(hex)) + "\"}\n");
  }
}

TEST(msgpack_lines, masks_see_the_bytes_of_latin_1) {
  const auto filter = filter::Filter::make({{.mask = R"(\xFC\d)"}}).value();
  EXPECT_EQ(unpacked(packed("91 a2fc31"), {100, 100, filter.get()}), "\"***\"\n");
}

TEST(msgpack_lines, has_limits) {
  EXPECT_THAT(unpacked("text"), HasSubstr("byte 1: a map or an array"));
  EXPECT_THAT(unpacked(packed("ddffffffff")), HasSubstr("byte 6"));
  EXPECT_THAT(unpacked(std::string(100'000, '\x91')), HasSubstr("nested too deeply"));
  EXPECT_THAT(unpacked(std::string(4000, '\x80')), HasSubstr("exceed 10000 bytes"));
  EXPECT_THAT(unpacked(packed("80 8101c0"), {5, 100}), HasSubstr("event 2 is longer"));
}

}  // namespace
}  // namespace ph::intake
