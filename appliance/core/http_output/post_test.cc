#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json.hpp>
#include <map>
#include <set>

#include "core/delivery/batch_queue.h"
#include "core/http_output/answer.h"
#include "core/http_output/outgoing.h"

namespace ph::post {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

const NodeId kOrigin = Random(7).node_id();
constexpr int64_t kTime = 1'700'000'000'000;

/// Lines as an agent reads them: positions are bytes.
Entry lines(uint64_t stream, uint64_t first, const std::string& text, const std::string& category = "clicks") {
  Entry out{StreamId{stream}, first, first + text.size(), {}, {}, {}};
  out.block.category = category;
  out.block.id = {kOrigin, out.stream, out.first, out.last};
  out.block.events = count_newlines(text);
  out.block.accepted_at = from_unix_ms(kTime);
  out.block.payload = out.text = Slice(text);
  out.encoded = Slice(event::encode(out.block));
  return out;
}

/// A record of a queue: one position.
Entry message(uint64_t position, const std::string& topic, const std::string& payload) {
  Entry out{StreamId{1}, position, position + 1, {}, {}, {}};
  out.block.kind = event::BlockKind::message;
  out.block.category = "mqtt";
  out.block.topic = topic;
  out.block.hops = {"edge"};
  out.block.id = {kOrigin, StreamId{9}, position, position + 1};
  out.block.events = 1;
  out.block.accepted_at = from_unix_ms(kTime + 5);
  out.block.payload = out.text = Slice(payload);
  out.encoded = Slice(event::encode(out.block));
  return out;
}

Entry gap(uint64_t stream, uint64_t first, uint64_t last) {
  Entry out{StreamId{stream}, first, last, {}, {}, {}};
  out.block.gap = true;
  return out;
}

std::vector<std::string> texts(const Request& request) {
  std::vector<std::string> out;
  for_each_event(request, [&](const Piece& one) { out.emplace_back(one.line()); });
  return out;
}

std::string body_of(const Request& request, const BodyOptions& options) {
  std::string out;
  append_body(out, request, groups_of(request, options), options, true);
  return out;
}

struct BatchQueueTest : testing::Test {
  Random random{1};
  Instant now{std::chrono::hours(1)};
  BatchQueue queue{1000, 1s, random};

  std::vector<std::string> take_texts() {
    Batch* const batch = queue.take(now);
    if (!batch) return {"none"};
    last = batch;
    auto requests = requests_of(*batch);
    return requests.empty() ? std::vector<std::string>{} : texts(requests.front());
  }
  static void finish(Batch* batch) {
    for (auto& [stream, part] : batch->parts) part.open = 0;
  }
  Batch* last = nullptr;
};

TEST_F(BatchQueueTest, a_batch_ends_when_it_is_full_or_old) {
  queue.add(lines(1, 0, "a\n"), now);
  EXPECT_THAT(take_texts(), ElementsAre("none"));
  EXPECT_EQ(queue.due(), now + 1s);
  now += 1s;
  EXPECT_THAT(take_texts(), ElementsAre("a"));
  queue.add(lines(1, 2, std::string(900, 'x') + "\n"), now);
  EXPECT_TRUE(queue.has_room());
  queue.add(lines(1, 903, std::string(900, 'y') + "\n"), now);
  EXPECT_FALSE(queue.has_room()) << "a complete batch waits to be taken";
  EXPECT_EQ(take_texts().size(), 1u);
  EXPECT_TRUE(queue.has_room());
  EXPECT_EQ(queue.events(), 3u);
}

TEST_F(BatchQueueTest, two_futures_of_one_memory_give_their_batches_other_ids) {
  const auto id_with = [this](const std::string& later) {
    Random same(1);
    BatchQueue resumed(1000, 1s, same);
    resumed.add(lines(1, 0, "a\n"), now);
    resumed.add(lines(1, 2, later), now);
    return resumed.take(now + 1s)->id;
  };
  EXPECT_NE(id_with("b\n"), id_with("c\n"));
  EXPECT_EQ(id_with("b\n"), id_with("b\n"));
  EXPECT_EQ(id_with("b\n").size(), 32u);
}

TEST_F(BatchQueueTest, batches_settle_in_their_order) {
  queue.add(lines(1, 0, "a\n"), now);
  Batch* const first = queue.take(now + 1s);
  queue.add(lines(1, 2, "b\n"), now);
  Batch* const second = queue.take(now + 1s);
  ASSERT_TRUE(first && second);
  finish(second);
  EXPECT_TRUE(queue.settle().parts.empty()) << "the cursor would pass the first one";
  finish(first);
  const auto settled = queue.settle().parts;
  EXPECT_EQ(settled.at(0).second.last, 2u);
  EXPECT_EQ(settled.at(1).second.last, 4u);
  EXPECT_EQ(queue.unsettled(), 0u);
}

/// Stores and reads the boundaries, as for a restart.
Batch stored(const Batch& batch) {
  return decode_batch(encode(batch)).value();
}

TEST_F(BatchQueueTest, a_restored_batch_has_the_same_events_however_they_are_read) {
  queue.add(lines(2, 0, "a\nb\n"), now);
  queue.add(lines(1, 10, "c\n"), now);
  now += 1s;
  const auto before = take_texts();
  EXPECT_THAT(before, ElementsAre("a", "b", "c")) << "by stream, in the order of reading";
  const std::string id = last->id;
  BatchQueue second(1000, 1s, random);
  second.restore(stored(*last), now);
  second.add(lines(2, 0, "a\n"), now);
  EXPECT_EQ(second.take(now), nullptr) << "not complete";
  second.add(lines(2, 2, "b\nnew\n"), now);
  second.add(gap(3, 0, 5), now);
  second.add(lines(1, 10, "c\nnewer\n"), now);
  Batch* const again = second.take(now);
  ASSERT_NE(again, nullptr);
  EXPECT_EQ(again->id, id);
  EXPECT_EQ(texts(requests_of(*again).front()), before);
  EXPECT_EQ(requests_of(*again).front().pieces[0].time_ns, requests_of(*last).front().pieces[0].time_ns);
  Batch* const next = second.take(now + 1s);
  ASSERT_NE(next, nullptr);
  EXPECT_NE(next->id, id);
  EXPECT_THAT(texts(requests_of(*next).front()), ElementsAre("new", "newer"));
}

Batch boundaries(const std::string& id, std::map<StreamId, Part> parts) {
  Batch out;
  out.id = id;
  out.restored = true;
  out.parts = std::move(parts);
  return out;
}

TEST_F(BatchQueueTest, an_id_never_gets_other_events) {
  queue.restore(boundaries("one", {{StreamId{1}, {0, 4, 0}}}), now);
  queue.restore(boundaries("two", {{StreamId{1}, {4, 8, 4}}}), now);
  queue.add(lines(1, 0, "onetwo\n"), now);  // the lines end elsewhere than before
  queue.add(lines(1, 7, "\n"), now);
  for (int i = 0; i < 2; ++i) {
    Batch* const empty = queue.take(now);
    ASSERT_NE(empty, nullptr);
    EXPECT_THAT(empty->entries, IsEmpty());
    EXPECT_THAT(empty->parts, IsEmpty()) << "settling it moves no cursor";
  }
  now += 1s;
  EXPECT_THAT(take_texts(), ElementsAre("onetwo", ""));
}

TEST_F(BatchQueueTest, missing_events_delay_only_their_own_batch) {
  queue.restore(boundaries("old", {{StreamId{1}, {0, 2, 0}}, {StreamId{2}, {0, 2, 0}}}), now);
  queue.add(lines(1, 0, "a\n"), now);
  queue.add(lines(3, 0, "c\n"), now);
  Batch* const other = queue.take(now + 1s);
  ASSERT_NE(other, nullptr);
  EXPECT_NE(other->id, "old");
  finish(other);
  EXPECT_EQ(queue.settle().parts.size(), 1u) << "its stream is not part of the old batch";
  EXPECT_EQ(queue.due(), now + BatchQueue::kRefillMax);
  now += BatchQueue::kRefillMax;
  EXPECT_THAT(take_texts(), ElementsAre("a"));
  EXPECT_EQ(last->id, "old");
  queue.add(lines(2, 0, "b\n"), now);
  queue.add(lines(2, 2, "new\n"), now);
  now += 1s;
  EXPECT_THAT(take_texts(), ElementsAre("b", "new"));
  EXPECT_NE(last->id, "old");
  EXPECT_EQ(last->repeated, 1u);
}

TEST_F(BatchQueueTest, all_restored_batches_get_their_events_behind_one_that_fails) {
  for (uint64_t i = 0; i < BatchQueue::kUnsettledMax; ++i)
    queue.restore(boundaries(std::to_string(i), {{StreamId{1}, {2 * i, 2 * i + 2, 2 * i}}}), now);
  for (uint64_t i = 0; i < BatchQueue::kUnsettledMax; ++i) {
    ASSERT_TRUE(queue.has_room()) << i;
    queue.add(lines(1, 2 * i, "a\n"), now);
    EXPECT_THAT(take_texts(), ElementsAre("a"));
    EXPECT_EQ(last->id, std::to_string(i));
    if (i > 0) finish(last);
    now += BatchQueue::kRefillMax;  // the server was slow, and the source could not return the next events
    queue.extend_refill(now);
  }
  EXPECT_FALSE(queue.has_room());
  EXPECT_TRUE(queue.settle().parts.empty());
}

TEST_F(BatchQueueTest, missing_events_do_not_block_later_batches_for_ever) {
  queue.restore(boundaries("old", {{StreamId{9}, {0, 2, 0}}}), now);
  for (uint64_t i = 0; i < BatchQueue::kUnsettledMax; ++i) {
    queue.add(lines(1, 2 * i, "a\n"), now);
    now += 1s;
    queue.extend_refill(now);
    EXPECT_THAT(take_texts(), ElementsAre("a"));
    finish(last);
  }
  EXPECT_FALSE(queue.has_room());
  now += BatchQueue::kRefillMax;
  queue.extend_refill(now);
  EXPECT_THAT(take_texts(), IsEmpty());
  EXPECT_EQ(last->id, "old");
  finish(last);
  queue.settle();
  EXPECT_TRUE(queue.has_room());
}

TEST_F(BatchQueueTest, a_restored_batch_has_its_times_although_the_agent_has_lost_them) {
  const auto times_of = [](const Batch& batch) {
    std::vector<int64_t> out;
    for_each_event(requests_of(batch).front(), [&](const Piece& one) { out.push_back(one.time_ns); });
    return out;
  };
  for (int64_t i = 0; i < 3; ++i) {
    Entry entry = lines(2, static_cast<uint64_t>(i) * 4, "a\nb\n");
    entry.block.accepted_at = from_unix_ms(kTime - 9000 + i * 3000);
    queue.add(entry, now);
  }
  Batch& batch = *queue.take(now + 1s);
  batch.at = {};
  record_times(batch);
  EXPECT_EQ(times_of(batch)[3] / 1'000'000, kTime - 6000);
  const std::string bytes = encode(batch);
  for (size_t n = 0; n < bytes.size(); ++n) EXPECT_FALSE(decode_batch(ByteView(bytes).substr(0, n))) << n;
  BatchQueue second(1000, 1s, random);
  second.restore(stored(batch), now);
  second.add(lines(2, 0, "a\n"), now);
  second.add(lines(2, 2, "b\na\nb\na\nb\nnew\n"), now);
  EXPECT_EQ(times_of(*second.take(now)), times_of(batch));
  EXPECT_EQ(second.take(now + 1s)->entries.front().block.accepted_at, from_unix_ms(kTime));
}

TEST(PostBatch, damaged_boundaries_are_no_batch) {
  Batch batch;
  batch.id = "0123";
  batch.at = from_unix_ms(kTime);
  batch.parts[StreamId{5}] = {100, 300, 100};
  const std::string bytes = encode(batch);
  const auto read = decode_batch(bytes);
  ASSERT_TRUE(read);
  EXPECT_EQ(encode(*read), bytes);
  EXPECT_TRUE(read->restored);
  for (size_t n = 0; n < bytes.size(); ++n) EXPECT_FALSE(decode_batch(ByteView(bytes).substr(0, n))) << n;
  EXPECT_FALSE(decode_batch(bytes + "x"));
  EXPECT_FALSE(decode_batch("\x03" + bytes.substr(1))) << "a newer version";
}

struct RequestTest : BatchQueueTest {
  Request request(std::initializer_list<Entry> entries) {
    for (const Entry& e : entries) queue.add(e, now);
    batch = queue.take(now + 1s);
    return requests_of(*batch).front();
  }
  Batch* batch = nullptr;
};

TEST_F(RequestTest, is_divided_down_to_single_events_with_stable_ids) {
  const Request whole = request({lines(1, 0, "a\nb\nc\n"), lines(1, 6, "d\n"), lines(1, 8, "e\n")});
  EXPECT_EQ(whole.id, batch->id);
  const auto [left, right] = halves(whole);
  EXPECT_THAT(texts(left), ElementsAre("a", "b"));
  EXPECT_THAT(texts(right), ElementsAre("c", "d", "e"));
  EXPECT_EQ(left.bytes, 4u);
  EXPECT_NE(left.id, right.id);
  EXPECT_EQ(left.id, halves(whole).first.id);
  EXPECT_TRUE(left.id.starts_with(whole.id + "-"));
  const auto [c, de] = halves(right);
  EXPECT_THAT(texts(c), ElementsAre("c"));
  const RefusedBlock refused = refused_block(c.pieces.front());
  EXPECT_EQ(refused.first, 4u);
  EXPECT_EQ(refused.last, 6u);
  const auto block = event::decode(refused.encoded).value();
  EXPECT_EQ(block.payload.view(), "c\n");
  EXPECT_EQ(block.id, (event::EventId{kOrigin, StreamId{1}, 4, 6}));
  EXPECT_THAT(texts(selection(whole, {0, 3})), ElementsAre("a", "d"));
}

TEST_F(RequestTest, each_event_has_a_time_of_its_own) {
  std::set<int64_t> times;
  for_each_event(request({lines(1, 0, "x\nx\nx\n"), lines(2, 0, "x\n"), lines(2, 2, "x\nx\n")}),
                 [&](const Piece& one) { times.insert(one.time_ns); });
  EXPECT_EQ(times.size(), 6u);
  EXPECT_EQ(*times.begin() / 1'000'000, kTime);
}

TEST_F(RequestTest, an_address_with_the_category_has_a_request_for_each) {
  request({lines(1, 0, "a\n", "one"), lines(1, 2, "b\n", "two"), lines(1, 4, "c\n", "one")});
  const auto all = requests_of(*batch, &event::Block::category);
  ASSERT_EQ(all.size(), 2u);
  EXPECT_EQ(all[0].destination, "one");
  EXPECT_THAT(texts(all[0]), ElementsAre("a", "c"));
  EXPECT_THAT(texts(all[1]), ElementsAre("b"));
  EXPECT_NE(all[0].id, all[1].id);
}

TEST_F(RequestTest, lines_are_sent_as_they_are) {
  const Request r = request({lines(1, 0, "a\nb\n"), lines(1, 4, "c\n")});
  EXPECT_EQ(body_of(r, {}), "a\nb\nc\n");
  EXPECT_EQ(body_of(halves(r).second, {}), "b\nc\n");
}

TEST_F(RequestTest, loki_gets_streams_with_labels_and_nanoseconds) {
  const BodyOptions options{Format::loki, "here", {{"env", "a \"b\""}}};
  const std::string body = body_of(request({message(3, "t", "\xFF\"\n"), message(4, "t", "two")}), options);
  // The document of Loki's "Ingest logs".
  EXPECT_EQ(body,
            "{\"streams\":[{\"stream\":{\"category\":\"mqtt\",\"site\":\"edge\",\"env\":\"a \\\"b\\\"\"},\"values\":["
            "[\"1700000000005003000\",\"\xEF\xBF\xBD\\\"\\n\",{\"topic\":\"t\"}],"
            "[\"1700000000005003001\",\"two\",{\"topic\":\"t\"}]]}]}");
  EXPECT_NO_THROW(boost::json::parse(body));
}

TEST_F(RequestTest, elasticsearch_gets_documents_with_the_identity_of_their_event) {
  const BodyOptions options{Format::elasticsearch, "here", {}};
  const std::string origin = kOrigin.hex();
  EXPECT_EQ(body_of(request({lines(16, 0, "a\nb\n")}), options),
            "{\"create\":{\"_id\":\"" + origin + "-10-0-c1d04330\"}}\n" +
                "{\"@timestamp\":\"2023-11-14T22:13:20.000Z\",\"message\":\"a\",\"site\":\"here\",\"category\":"
                "\"clicks\"}\n" +
                "{\"create\":{\"_id\":\"" + origin + "-10-2-d280b0c4\"}}\n" +
                "{\"@timestamp\":\"2023-11-14T22:13:20.000Z\",\"message\":\"b\",\"site\":\"here\",\"category\":"
                "\"clicks\"}\n");
}

TEST(MessageText, is_one_line_that_stays_json_if_it_is_json) {
  const auto text = [](const std::string& payload, Format format) {
    event::Block block;
    block.payload = Slice(payload);
    return std::string(message_text(block, format).view());
  };
  EXPECT_EQ(text("{\n \"a\": \"x\\n\"\n}", Format::lines), "{  \"a\": \"x\\n\" }");
  EXPECT_EQ(text("a\\b\nc", Format::lines), "a\\\\b\\nc");
  EXPECT_EQ(text("C:\\new", Format::lines), "C:\\new");
  EXPECT_EQ(text("a\\b\nc", Format::loki), "a\\b\nc");
}

TEST(PostTarget, values_cannot_leave_their_place) {
  const Values values{"a/b?c;DROP TABLE x--'\xFF", "site1", "gw", "id"};
  EXPECT_EQ(fill_target("/in/{category}?query=INSERT+INTO+{category}&b={batch}&{x}", values),
            "/in/a%2Fb%3Fc%3BDROP%20TABLE%20x--%27%FF?query=INSERT+INTO+a_b_c_DROP_TABLE_x-___&b=id&{x}");
  EXPECT_EQ(fill_field("{site}/{node}", values), "site1/gw");
}

// --- responses

Answer answer(int status, const std::string& body = {}, Format format = Format::lines, uint64_t events = 1) {
  return read_answer(format, {.status = status, .body = body}, events, from_unix_ms(kTime));
}

TEST(PostAnswer, depends_on_the_status) {
  const std::map<int, Outcome> expected = {
      {200, Outcome::accepted},  {204, Outcome::accepted}, {301, Outcome::denied},     {400, Outcome::refused},
      {401, Outcome::busy},      {404, Outcome::denied},   {413, Outcome::too_large},  {422, Outcome::refused},
      {429, Outcome::throttled}, {500, Outcome::failed},   {502, Outcome::unanswered}, {503, Outcome::busy},
      {504, Outcome::unanswered}};
  for (const auto& [status, outcome] : expected) EXPECT_EQ(answer(status).outcome, outcome) << status;
  EXPECT_EQ(answer(429, "slow\tdown\n").reason, "HTTP 429 Too Many Requests: slow\\x09down");
}

TEST(PostAnswer, is_that_of_a_portal_only_with_an_html_document) {
  const auto outcome = [](const char* body, bool may_be_portal) {
    const http::Response response{.status = 200, .body = body, .fields = {{"Content-Type", "text/html"}}};
    return read_answer(Format::lines, response, 1, from_unix_ms(kTime), may_be_portal).outcome;
  };
  for (const char* page : {"<!DOCTYPE html><p>Log in", "\xEF\xBB\xBF\r\n<HTML lang=en>", "<!-- x --> <meta charset=x>",
                           "<?xml version='1.0'?>\n<html>", "<br>Warning<html></html>"}) {
    EXPECT_EQ(outcome(page, true), Outcome::busy) << page;
    EXPECT_EQ(outcome(page, false), Outcome::accepted) << page;
  }
  for (const char* body : {"", "OK", "<b>OK</b>", "<?xml version='1.0'?><ok/>", "<header/>", "<!--", R"(["</html>"])"})
    EXPECT_EQ(outcome(body, true), Outcome::accepted) << body;
}

TEST(PostAnswer, of_clickhouse_refuses_data_that_it_cannot_parse) {
  const auto outcome = [](const std::string& code, const std::string& body) {
    http::Response response{.status = 500, .body = body};
    if (!code.empty()) response.fields.add("X-ClickHouse-Exception-Code", code);
    return read_answer(Format::lines, response, 1, from_unix_ms(kTime)).outcome;
  };
  EXPECT_EQ(outcome("27", ""), Outcome::refused);
  EXPECT_EQ(outcome("117", "Code: 241. DB::Exception: x"), Outcome::refused) << "the field counts";
  EXPECT_EQ(outcome("", "Code: 27, e.displayText() = DB::Exception: Cannot parse input"), Outcome::refused);
  EXPECT_EQ(outcome("", "Code: 27. DB::Exception: Cannot parse input"), Outcome::refused);
  EXPECT_EQ(outcome("241", ""), Outcome::unanswered) << "no memory: the server can accept the data later";
  EXPECT_EQ(outcome("73", ""), Outcome::failed) << "an unknown format is a fault of the address";
  EXPECT_EQ(outcome("", "Code: 241, e.displayText() = DB::Exception: Memory limit"), Outcome::unanswered);
  EXPECT_EQ(outcome("252", "Too many parts (300)"), Outcome::busy);
  EXPECT_EQ(outcome("252", "Too many partitions for single INSERT block"), Outcome::too_large);
  EXPECT_EQ(outcome("49", "Logical error"), Outcome::failed);
  for (const char* other : {"Code: 27", "Code: DB::Exception", "27"}) EXPECT_EQ(outcome("", other), Outcome::failed);
}

TEST(PostAnswer, that_names_the_size_divides_the_request) {
  for (const Format format : {Format::lines, Format::loki, Format::elasticsearch, Format::otlp}) {
    EXPECT_EQ(answer(400, "http: request body too large", format).outcome, Outcome::too_large);
    for (const int status : {429, 500})
      EXPECT_EQ(answer(status, "grpc: received message larger than max (5 vs. 4)", format).outcome, Outcome::too_large);
  }
  EXPECT_EQ(answer(401, "Request Too Large").outcome, Outcome::busy);
  EXPECT_EQ(answer(500, "Code: 241. DB::Exception: before 'body too large'").outcome, Outcome::unanswered);
}

// The errors are those of OpenSearch 3.5.
TEST(PostAnswer, of_the_bulk_api_blames_no_document_for_its_index) {
  const auto outcome = [](const std::string& type, const std::string& reason) {
    const std::string error = R"({"status":400,"error":{"type":")" + type + R"(","reason":")" + reason + "\"}}";
    const Answer item = answer(200, R"({"errors":true,"items":[{"create":)" + error + "}]}", Format::elasticsearch);
    const Outcome of_item = item.faults.empty() ? item.outcome : item.faults.front().outcome;
    EXPECT_EQ(answer(400, error, Format::elasticsearch).outcome, of_item);
    return of_item;
  };
  EXPECT_EQ(outcome("validation_exception", "Validation Failed: 1: this action would add [2] total"), Outcome::denied);
  EXPECT_EQ(outcome("illegal_argument_exception", "pipeline with id [a] does not exist"), Outcome::denied);
  EXPECT_EQ(outcome("illegal_argument_exception", "no write index is defined for alias [a]."), Outcome::denied);
  EXPECT_EQ(outcome("routing_missing_exception", "routing is required for [a]/[1]"), Outcome::denied);
  EXPECT_EQ(outcome("illegal_argument_exception", "Document contains at least one immense term"), Outcome::refused);
  EXPECT_EQ(outcome("mapper_parsing_exception", "Preview of field's value: 'no write index'"), Outcome::refused);
}

TEST(PostAnswer, has_the_delay_that_the_server_asks_for) {
  const WallTime now = from_unix_ms(1'445'412'420'000);  // 07:27:00
  EXPECT_EQ(parse_retry_after("120", now), 120s);
  EXPECT_EQ(parse_retry_after("Wed, 21 Oct 2015 07:28:00 GMT", now), 60s);
  EXPECT_EQ(parse_retry_after("Wed, 21 Oct 2015 07:20:00 GMT", now), 0s) << "in the past";
  EXPECT_EQ(parse_retry_after("99999999999999", now), kRetryAfterMax);
  for (const char* wrong : {"", "-1", "soon", "Wed, 21 Okt 2015 07:28:00 GMT", "Wed, 99 Oct 2015 07:28:00 GMT"})
    EXPECT_EQ(parse_retry_after(wrong, now), std::nullopt) << wrong;
  const Answer read = read_answer(Format::loki, {.status = 429, .fields = {{"Retry-After", "7"}}}, 1, now);
  EXPECT_EQ(read.retry_after, 7s);
}

// Responses of the form that the documentation of the bulk API shows.
TEST(PostAnswer, of_the_bulk_api_has_a_result_for_each_event) {
  const Answer mixed = answer(200,
                              R"({"took":30,"errors":true,"items":[
        {"create":{"_index":"logs","_id":"1","status":201}},
        {"create":{"_index":"logs","_id":"2","status":400,"error":{"type":"document_parsing_exception","reason":"failed to parse field [n]"}}},
        {"create":{"_index":"logs","_id":"3","status":429,"error":{"type":"es_rejected_execution_exception","reason":"queue full"}}},
        {"create":{"_index":"logs","_id":"4","status":409,"error":{"type":"version_conflict_engine_exception","reason":"exists"}}}]})",
                              Format::elasticsearch, 4);
  EXPECT_EQ(mixed.outcome, Outcome::accepted);
  EXPECT_EQ(mixed.duplicates, 1u);
  ASSERT_EQ(mixed.faults.size(), 2u);
  EXPECT_EQ(mixed.faults[0].place, 1u);
  EXPECT_EQ(mixed.faults[0].outcome, Outcome::refused);
  EXPECT_THAT(mixed.faults[0].reason, HasSubstr("document_parsing_exception: failed to parse field [n]"));
  EXPECT_EQ(mixed.faults[1].place, 2u);
  EXPECT_EQ(mixed.faults[1].outcome, Outcome::throttled);
  EXPECT_THAT(answer(200, R"({"took":1,"errors":false})", Format::elasticsearch, 2).faults, IsEmpty());
}

TEST(PostAnswer, without_a_stored_event_is_a_failure) {
  const std::string item =
      R"({"create":{"status":404,"error":{"type":"index_not_found_exception","reason":"no such index"}}})";
  const Answer missing =
      answer(200, R"({"errors":true,"items":[)" + item + "," + item + "]}", Format::elasticsearch, 2);
  EXPECT_EQ(missing.outcome, Outcome::denied);
  EXPECT_THAT(missing.reason, HasSubstr("no such index"));
  for (const char* other : {"", "<html>", "[]", R"({"errors":true})", R"({"errors":true,"items":[{}]})"})
    EXPECT_EQ(answer(200, other, Format::elasticsearch, 2).outcome, Outcome::failed) << other;
  std::string refused;
  for (size_t i = 0; i <= kRefusalsMax; ++i) refused += std::string(i ? "," : "") + R"({"create":{"status":400}})";
  EXPECT_EQ(answer(200, R"({"errors":true,"items":[)" + refused + "]}", Format::elasticsearch, kRefusalsMax + 1)
                .faults.size(),
            kRefusalsMax + 1)
      << "the upstream decides whether they become dead letters";
}

}  // namespace
}  // namespace ph::post
