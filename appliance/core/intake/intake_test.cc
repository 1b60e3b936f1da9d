#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <protozero/pbf_writer.hpp>

#include "core/intake/body_lines.h"
#include "core/intake/category_limit.h"
#include "core/intake/otlp_logs.h"

namespace ph::intake {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;
using namespace std::string_literals;

std::string lines_of(std::string body, BodyFormat format = BodyFormat::lines, size_t line_max = 100) {
  BadRecords bad;
  const auto lines = body_lines(Slice(std::move(body)), format, line_max, bad);
  if (bad.first_fault) return bad.first_fault->to_string();
  return lines ? std::string(lines->view()) : lines.error().to_string();
}

TEST(body_lines, files_of_other_systems_give_the_same_lines) {
  for (const std::string& body : {"a\n\nb\n"s, "a\n\nb"s, "a\r\rb\r"s,
                                  "\xEF\xBB\xBF"
                                  "a\r\n\r\nb\r\n"s,
                                  "\xFF\xFE"
                                  "a\0\r\0\n\0\r\0\n\0b\0"s,
                                  "\xFE\xFF\0a\0\n\0\n\0b"s})
    EXPECT_EQ(lines_of(body), "a\n\nb\n");
  EXPECT_EQ(lines_of(""), "");
  EXPECT_EQ(lines_of("a\rb\0\xFF\n"s), "a\rb\0\xFF\n"s);
}

TEST(body_lines, a_long_line_is_named) {
  EXPECT_EQ(lines_of("abc\nabc\nabc", BodyFormat::lines, 3), "abc\nabc\nabc\n");
  EXPECT_THAT(lines_of("abc\na\nabcd", BodyFormat::lines, 3), StartsWith("intake.too_large: event 3 is longer"));
}

TEST(body_lines, ndjson_is_checked_and_unchanged) {
  EXPECT_EQ(lines_of("{\"a\": 1.50}\r\n \n7", BodyFormat::ndjson), "{\"a\": 1.50}\n7\n");
  EXPECT_THAT(lines_of("{}\n\n{\"a\" 1}\n", BodyFormat::ndjson), HasSubstr("line 3, column 6 is no JSON"));
  EXPECT_THAT(lines_of("{} {}\n", BodyFormat::ndjson), HasSubstr("line 1, column 4 is no JSON"));
}

TEST(body_lines, each_element_of_a_json_array_is_an_event) {
  EXPECT_EQ(
      lines_of("[\n {\"a\": [1, 2], \"s\": \"x, \\\" ]\\\\\"},\n 12345678901234567890123.0, []\n]\n{\"b\":\n2} [] 3",
               BodyFormat::json),
      "{\"a\":[1,2],\"s\":\"x, \\\" ]\\\\\"}\n12345678901234567890123.0\n[]\n{\"b\":2}\n3\n");
  EXPECT_THAT(lines_of("[1,\n2,x]", BodyFormat::json), HasSubstr("line 2, column 3 is no JSON"));
}

TEST(body_lines, a_filter_without_a_match_changes_no_event_and_no_fault) {
  const auto filter = filter::Filter::make({{.mask = "absent"}}).value();
  for (const std::string body :
       {"[\n {\"a\": [1, 2], \"s\": \"x, \\\" ]\\\\\"},\r\n 1.0, [ ]\n]\n{\"b\":\n2} [] 3 true ", "\xEF\xBB\xBF[ ]",
        "[1,\n2,", "[1, \"more than the thirty bytes of a line\"]"}) {
    BadRecords bad;
    const Lines lines = filtered_json_lines(Slice(std::string(body)), 30, *filter, bad).value();
    EXPECT_EQ(bad.first_fault ? bad.first_fault->to_string() : std::string(lines.text.view()),
              lines_of(body, BodyFormat::json, 30));
  }
}

TEST(body_lines, patterns_search_json_with_and_without_its_white_space) {
  const auto filter = filter::Filter::make({{.drop = R"("level": "debug")", .mask = R"("a": "(?P<secret>[^"]+))"},
                                            {.mask = R"("b":"(?P<secret>[^"]+))"}})
                          .value();
  BadRecords bad;
  const Lines lines =
      filtered_json_lines(Slice("[{\"a\": \"1 2\",\n \"b\" : \"3\"}, {\"level\": \"debug\"}]"s), 99, *filter, bad)
          .value();
  EXPECT_EQ(lines.text.view(), "{\"a\":\"***\",\"b\":\"***\"}\n");
  EXPECT_EQ(lines.received(), 2U);
}

TEST(body_lines, the_arrays_of_a_journal_entry_with_spaces_are_searched) {
  const auto filter = filter::Filter::make({{.mask = "pw=(?P<secret>[0-9])"}}).value();
  const Slice body(R"({"__CURSOR": "c", "MESSAGE": [112, 119, 61, 49, 13]})"s);
  BadRecords bad;
  EXPECT_EQ(filtered_json_lines(body, 99, *filter, bad).value().text.view(),
            R"({"__CURSOR":"c","MESSAGE":[112,119,61,42,42,42,13]})"
            "\n");
}

TEST(body_lines, wide_text_is_told_from_text_with_zeros) {
  for (const std::string& wide : {"p\0w\0"s, "\0p\0w\0\n"s, "\x3F\x04\x30\x04=\0"s, "\0\0\xFE\xFF\0\0\0p\0\0\0w"s})
    EXPECT_TRUE(is_wide_without_mark(wide)) << wide;
  for (const std::string& other :
       {""s, "x\0"s, "a line with a\0zero\0"s, std::string(99, '\0') + "text\n", "\xFF\xFEp\0w\0"s})
    EXPECT_FALSE(is_wide_without_mark(other)) << other;
}

TEST(body_lines, the_media_type_selects_the_format) {
  EXPECT_EQ(body_format("Application/JSON ; charset=utf-8"), BodyFormat::json);
  EXPECT_EQ(body_format("application/cloudevents+json"), BodyFormat::json);
  EXPECT_EQ(body_format("application/x-ndjson"), BodyFormat::ndjson);
  EXPECT_EQ(body_format("application/x-www-form-urlencoded"), BodyFormat::lines);
}

std::string otlp_lines(ByteView body, OtlpEncoding encoding = OtlpEncoding::json, OtlpLimits limits = {1000, 10'000}) {
  const auto logs = read_otlp_logs(body, encoding, limits);
  if (!logs) return logs.error().to_string();
  std::string out;
  for (const OtlpLogs::Resource& resource : logs->resources) out += resource.service + " " + resource.lines;
  out += logs->fault;
  return logs->too_long > 0 ? out + "too long: " + std::to_string(logs->too_long) : out;
}

std::string with_records(const std::string& records) {
  return R"({"resourceLogs":[{"scopeLogs":[{"logRecords":[)" + records + "]}]}]}";
}

std::string in_field(uint32_t number, const std::string& bytes) {
  std::string out;
  protozero::pbf_writer(out).add_message(number, bytes);
  return out;
}

TEST(otlp_logs, a_record_has_its_resource_and_scope) {
  EXPECT_EQ(otlp_lines(R"({"future":1,"resourceLogs":[{"resource":{"attributes":[
      {"key":"service.name","value":{"stringValue":"shop"}}]},"scopeLogs":[{"scope":{"name":"lib"},"logRecords":[
      {"timeUnixNano":"1544712660300000007","severityNumber":9,"severityText":"INFO","traceId":"5B8E","spanId":"",
       "flags":1,"body":{"stringValue":"a\nb"},"eventName":null}]}]}]})"),
            R"(shop {"time":"2018-12-13T14:51:00.300000007Z","severity":"INFO","severity_number":9,"body":"a\nb",)"
            R"("trace_id":"5b8e","flags":1,"scope":{"name":"lib"},"resource":{"service.name":"shop"}})"
            "\n");
  EXPECT_EQ(otlp_lines("{}"), "");
  EXPECT_EQ(otlp_lines("", OtlpEncoding::protobuf), "");
}

TEST(otlp_logs, values_keep_their_types) {
  EXPECT_EQ(otlp_lines(with_records(R"({"body":{"arrayValue":{"values":[{"intValue":"-9007199254740993"},{"intValue":0},
      {"boolValue":false},{"doubleValue":0.1},{"doubleValue":"-Infinity"},{"bytesValue":"-_8"},{},{"stringValue":""},
      {"kvlistValue":{"values":[{"key":"k","value":{"arrayValue":{}}}]}}]}}},{})")),
            R"( {"body":[-9007199254740993,0,false,0.1,"-Infinity","+/8=",null,"",{"k":[]}]})"
            "\n{\"body\":null}\n");
}

TEST(otlp_logs, an_error_names_its_place) {
  EXPECT_THAT(otlp_lines(with_records(R"({},{"traceId":"W47/95gD"})")),
              HasSubstr("body.resourceLogs[0].scopeLogs[0].logRecords[1].traceId must be hex"));
  EXPECT_THAT(otlp_lines(R"({"resource_logs":[]})"), HasSubstr("resource_logs is no name"));
  EXPECT_THAT(otlp_lines("{]"), HasSubstr("byte 2 is no JSON"));
  EXPECT_THAT(otlp_lines("\x0A\x05\x12", OtlpEncoding::protobuf), HasSubstr("no valid protobuf after 0 records"));
}

TEST(otlp_logs, deep_values_are_refused) {
  std::string value;
  for (int depth = 0; depth < 2000; ++depth) value = in_field(5, in_field(1, value));
  EXPECT_THAT(otlp_lines(in_field(1, in_field(2, in_field(2, in_field(5, value)))), OtlpEncoding::protobuf),
              HasSubstr("nested too deeply"));
}

TEST(otlp_logs, a_malformed_record_scope_or_resource_costs_only_its_records) {
  const std::string good = in_field(2, in_field(5, in_field(1, "x"))), bad = "\x0A\x7F";
  const std::string scopes =
      in_field(2, good + in_field(2, in_field(5, bad)) + good) + in_field(2, in_field(1, bad) + good);
  const auto logs = read_otlp_logs(in_field(1, scopes) + in_field(1, in_field(1, bad) + in_field(2, good + good)),
                                   OtlpEncoding::protobuf, {1000, 10'000})
                        .value();
  ASSERT_EQ(logs.resources.size(), 1U);
  EXPECT_EQ(logs.resources[0].lines, "{\"body\":\"x\"}\n{\"body\":\"x\"}\n");
  EXPECT_EQ(logs.resources[0].table.lines(), 2U);
  EXPECT_EQ(logs.malformed, 4U);
  EXPECT_THAT(logs.fault, StartsWith("record 2 is not valid"));
}

TEST(otlp_logs, records_have_their_time_and_masked_bytes) {
  const OtlpMask mask = [](const OtlpLogs::Resource&, ByteView value) { return std::string(value.size(), '*'); };
  const auto logs = read_otlp_logs(with_records(R"({"body":{"bytesValue":"YWJj"}},{"observedTimeUnixNano":5},
      {"timeUnixNano":7,"observedTimeUnixNano":9})"),
                                   OtlpEncoding::json, {1000, 10'000}, mask)
                        .value();
  const OtlpLogs::Resource& resource = logs.resources.at(0);
  EXPECT_THAT(resource.lines, StartsWith(R"({"body":"Kioq"})"));
  EXPECT_EQ(resource.table.details(0).time_ns, std::nullopt);
  EXPECT_EQ(resource.table.details(1).time_ns, 5);
  EXPECT_EQ(resource.table.details(2).time_ns, 7);
}

TEST(otlp_logs, a_long_record_is_rejected_alone) {
  EXPECT_EQ(otlp_lines(with_records(R"({"body":{"stringValue":"12345"}},{})"), OtlpEncoding::json, {15, 1000}),
            " {\"body\":null}\ntoo long: 1");
  EXPECT_EQ(otlp_response(OtlpEncoding::protobuf, 1, "x"), "\x0A\x05\x08\x01\x12\x01x");
  EXPECT_EQ(otlp_response(OtlpEncoding::json, 1, "x"),
            R"({"partialSuccess":{"rejectedLogRecords":"1","errorMessage":"x"}})");
}

TEST(otlp_logs, the_lines_of_a_small_request_have_a_limit) {
  std::string records;
  for (int i = 0; i < 1000; ++i) records += in_field(2, "");
  EXPECT_THAT(otlp_lines(in_field(1, in_field(2, records)), OtlpEncoding::protobuf), StartsWith("intake.too_large"));
  std::string values = "{\"x\":[0";
  for (int i = 0; i < 1'000'000; ++i) values += ",0";
  EXPECT_THAT(otlp_lines(values + "]}"), StartsWith("intake.too_large"));
}

TEST(category_limit, an_unused_category_makes_room_after_a_day) {
  CategoryLimit limit;
  const Instant begin{};
  EXPECT_TRUE(limit.admit("a", "", {2, 2}, begin));
  EXPECT_TRUE(limit.admit("b", "", {2, 2}, begin));
  EXPECT_FALSE(limit.admit("c", "", {2, 2}, begin + std::chrono::hours(23)));
  EXPECT_TRUE(limit.admit("a", "", {2, 2}, begin + std::chrono::hours(23)));
  EXPECT_TRUE(limit.admit("c", "", {2, 2}, begin + std::chrono::hours(25)));
  EXPECT_FALSE(limit.admit("b", "", {2, 2}, begin + std::chrono::hours(25)));
}

TEST(category_limit, a_category_counts_for_the_sender_that_has_begun_it) {
  CategoryLimit limit;
  const Instant begin{};
  EXPECT_TRUE(limit.admit("a", "greedy", {3, 1}, begin));
  EXPECT_FALSE(limit.admit("b", "greedy", {3, 1}, begin));
  EXPECT_TRUE(limit.admit("b", "other", {3, 1}, begin));
  EXPECT_TRUE(limit.admit("b", "greedy", {3, 1}, begin));
  EXPECT_TRUE(limit.admit("c", "greedy", {3, 1}, begin + std::chrono::hours(25)));
}

}  // namespace
}  // namespace ph::intake
