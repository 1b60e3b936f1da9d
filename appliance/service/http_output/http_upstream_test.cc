// HttpUpstream over an in-memory network, with a server whose responses the test decides.
#include "service/http_output/http_upstream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/compression.h"
#include "service/events/delivery_driver.h"
#include "support/foreign_server.h"
#include "support/line_source.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_network.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::UnorderedElementsAre;

const port::Endpoint kFirstServer{"127.0.0.1", 8123};
const port::Endpoint kSecondServer{"127.0.0.1", 8124};

using PostServer = test::ForeignServer;

struct HttpUpstreamTest : testing::Test {
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryStore store;
  test::MemoryFabric fabric;
  test::MemoryNetwork network{fabric, loop};
  commit::Committer committer{loop, disk, store};
  test::LineSource source;
  HttpUpstreamOptions options{.name = "log", .servers = {{kFirstServer, "/in", false}}};
  DeliveryOptions delivery{.name = "log", .batch_interval = 1s};
  std::unique_ptr<DeliveryDriver> upstream;

  std::unique_ptr<HttpUpstream> protocol() { return std::make_unique<HttpUpstream>(options, loop, network); }
  void start() {
    upstream = std::make_unique<DeliveryDriver>(delivery, protocol(), store, committer,
                                                std::vector<port::EventSource*>{&source});
    upstream->start();
  }
  void settle(Duration by = 2s) {
    for (int i = 0; i < 40; ++i) loop.advance(by / 40);
  }
  /// Lets each request take `latency`.
  void run_slowly(PostServer& server, Duration time, Duration latency = 5ms) {
    server.delay(loop, latency);
    for (; time > Duration::zero(); time -= latency) loop.advance(latency);
  }
  static std::string lines(const std::string& word, int count) {
    std::string out;
    for (int i = 0; i < count; ++i) out += (i > 0 ? "\n" : "") + word + " " + std::to_string(i);
    return out;
  }
  uint64_t dead_lines() const {
    uint64_t sum = 0;
    for (const test::LineSource::Letter& letter : source.letters) sum += count_newlines(letter.payload);
    return sum;
  }
  /// The space keeps the hexadecimal digits of an id from matching.
  static http::Response refuse_bad(const http::Request& r) { return {.status = r.body.contains("bad ") ? 400 : 200}; }
  link::ReceiverStatus receiver(size_t at = 0) const { return upstream->status().receivers.at(at); }
  ~HttpUpstreamTest() override { upstream.reset(); }
};

TEST_F(HttpUpstreamTest, posts_lines_together_and_moves_the_cursor) {
  PostServer server(network, kFirstServer);
  source.add(1, "a", "one\ntwo");
  source.add(2, "b", "three");
  options.authorization = [] { return std::string("Bearer secret"); };
  options.fields = {{"X-Site", "{site}"}};
  options.body.site = "here";
  start();
  settle();
  ASSERT_EQ(server.requests.size(), 1u);
  const http::Request& request = server.requests.front();
  EXPECT_EQ(request.method + " " + request.target, "POST /in");
  EXPECT_EQ(request.body, "one\ntwo\nthree\n");
  EXPECT_EQ(request.fields.single("authorization"), "Bearer secret");
  EXPECT_EQ(request.fields.single("x-site"), "here");
  EXPECT_EQ(request.fields.single("idempotency-key").size(), 32u);
  EXPECT_EQ(source.delivered, 3u);
  EXPECT_EQ(source.settled_at[1], 8u);
  EXPECT_EQ(source.far_at[2], 6u);
  EXPECT_EQ(source.maybe_duplicate, 0u);
  EXPECT_GT(source.persisted, 0u);
  EXPECT_EQ(receiver().state, link::ReceiverState::ready);
  source.add(1, "a", "four");
  settle();
  EXPECT_EQ(server.requests.size(), 2u);
  EXPECT_EQ(server.connections(), 2u) << "after the probe, a connection is used again";
}

/// Like a tailed file: the first pull after a pause of the target has to wait for a write to the disk.
struct ReservingSource : test::LineSource {
  explicit ReservingSource(port::Loop& on) : loop(on) {}
  void write(const std::string& text) {
    unread += text.size();
    add(1, "a", text);
    if (ready) ready();
  }
  port::Pulled next(size_t bytes_max) override {
    if (unread > 0 && loop.now() - reserved_at > 3s && !disk->pending())
      disk->start(latency, [this] {
        reserved_at = loop.now();
        ready();
      });
    if (disk->pending() || (stuck && unread == 0)) return port::NotReady{};
    unread = 0;
    return LineSource::next(bytes_max);
  }
  void on_ready(port::Task task) override { ready = std::move(task); }
  port::TargetCounters counters() const override { return {.unread_bytes = unread}; }

  port::Loop& loop;
  std::unique_ptr<port::Timer> disk = loop.make_timer();
  Duration latency = 20ms;
  Instant reserved_at = loop.now();
  port::Task ready;
  uint64_t unread = 0;
  bool stuck = false;  // further events wait for the acknowledgement of the returned ones
};

struct BatchIntervalTest : HttpUpstreamTest {
  ReservingSource tailed{loop};
  PostServer server{network, kFirstServer};

  BatchIntervalTest() {
    delivery.batch_interval = 30s;
    upstream = std::make_unique<DeliveryDriver>(delivery, protocol(), store, committer,
                                                std::vector<port::EventSource*>{&tailed});
    upstream->start();
    settle();
  }
  ~BatchIntervalTest() override { upstream.reset(); }
  void pass(Duration time) {
    for (; time > Duration::zero(); time -= 100ms) loop.advance(100ms);
  }
};

TEST_F(BatchIntervalTest, a_source_that_is_not_ready_begins_no_new_interval) {
  std::string sent;
  for (const Duration latency : {Duration(20ms), Duration(5s), Duration(20ms)}) {
    tailed.latency = latency;
    tailed.write("line");
    pass(28s);
    EXPECT_EQ(server.accepted, sent);
    pass(4s + latency);
    EXPECT_EQ(server.accepted, sent += "line\n");
  }
}

TEST_F(BatchIntervalTest, an_overdue_batch_leaves_although_its_source_stays_not_ready) {
  tailed.stuck = true;
  tailed.write("line");
  pass(34s);
  EXPECT_EQ(server.accepted, "line\n");
}

TEST_F(BatchIntervalTest, hurry_ends_one_interval_of_one_source) {
  tailed.write("one");
  pass(5s);
  upstream->hurry(source);
  pass(2s);
  EXPECT_EQ(server.accepted, "");
  upstream->hurry(tailed);
  pass(500ms);
  EXPECT_EQ(server.accepted, "one\n");
  upstream->hurry(tailed);
  pass(500ms);
  tailed.write("two");
  pass(28s);
  EXPECT_EQ(server.accepted, "one\n");
  pass(4s);
  EXPECT_EQ(server.accepted, "one\ntwo\n");
}

TEST_F(HttpUpstreamTest, sends_nothing_before_the_boundaries_are_on_disk) {
  PostServer server(network, kFirstServer);
  source.add(1, "a", "one");
  disk.hold();
  start();
  settle();
  EXPECT_THAT(server.requests, IsEmpty());
  disk.release();
  settle();
  EXPECT_EQ(server.accepted, "one\n");
}

TEST_F(HttpUpstreamTest, the_same_events_have_the_same_id_after_a_crash) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request&) { return http::Response{.status = 0}; };  // stored, but not answered
  source.add(1, "a", "one\ntwo");
  start();
  settle();
  ASSERT_FALSE(server.requests.empty());
  const std::string id = server.ids().back();
  upstream.reset();  // killed
  server.respond = [](const http::Request&) { return http::Response{}; };
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100, {"http"}}};
  again.add(1, "a", "one");
  again.add(1, "a", "two\nthree");  // read in other pieces, and with a new line
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  settle(4s);
  EXPECT_EQ(server.accepted, "one\ntwo\nthree\n");
  ASSERT_GE(server.ids().size(), 3u);
  EXPECT_EQ(server.ids()[server.ids().size() - 2], id);
  EXPECT_NE(server.ids().back(), id);
  EXPECT_EQ(again.delivered, 3u);
  EXPECT_EQ(again.maybe_duplicate, 2u) << "the third line was never sent before";
}

TEST_F(HttpUpstreamTest, batches_behind_a_failing_one_keep_their_ids_after_a_crash_and_a_long_delay) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) { return http::Response{.status = r.body == "0\n" ? 500 : 200}; };
  start();
  for (int i = 0; i < 8; ++i) {  // a batch each
    source.add(1, "a", std::to_string(i));
    settle(5s);
  }
  std::map<std::string, std::string> ids;
  for (const http::Request& r : server.requests) ids[r.body] = r.fields.single("Idempotency-Key");
  ASSERT_EQ(ids.size(), 8u);
  upstream.reset();  // killed
  server.requests.clear();
  server.respond = [&server](const http::Request&) {
    if (server.requests.size() > 1) return http::Response{};
    return http::Response{.status = 503, .fields = {{"Retry-After", "60"}}};
  };
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100, {"http"}}};
  for (int i = 0; i < 8; ++i) again.add(1, "a", std::to_string(i));
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  settle(2min);
  EXPECT_EQ(again.delivered, 8u);
  for (const http::Request& r : server.requests) EXPECT_EQ(r.fields.single("Idempotency-Key"), ids[r.body]) << r.body;
  EXPECT_EQ(again.maybe_duplicate, 8u);
}

TEST_F(HttpUpstreamTest, events_that_come_too_late_for_their_id_are_possible_duplicates) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request&) { return http::Response{.status = 0}; };  // stored, but not answered
  source.add(1, "a", "one\ntwo");
  start();
  settle();
  ASSERT_FALSE(server.requests.empty());
  const std::string id = server.ids().back();
  upstream.reset();  // killed
  server.respond = [](const http::Request&) { return http::Response{}; };
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100, {"http"}}};
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  settle(post::BatchQueue::kRefillMax + 10s);
  again.add(1, "a", "one\ntwo");
  again.add(1, "a", "three");
  settle();
  EXPECT_EQ(server.accepted, "one\ntwo\nthree\n");
  EXPECT_NE(server.ids().back(), id);
  EXPECT_EQ(again.delivered, 3u);
  EXPECT_EQ(again.maybe_duplicate, 2u);
}

TEST_F(HttpUpstreamTest, a_batch_that_never_reached_a_server_is_no_possible_duplicate) {
  {
    const PostServer leaving(network, kFirstServer);
    start();
    settle();
  }
  source.add(1, "a", "one");
  settle(3s);
  EXPECT_THAT(receiver().last_error, HasSubstr("refused"));
  EXPECT_EQ(receiver().state, link::ReceiverState::idle);
  upstream->finish();
  EXPECT_TRUE(upstream->drained());
  upstream->stop();
  EXPECT_TRUE(upstream->settling());
  settle();
  EXPECT_FALSE(upstream->settling());
  upstream.reset();
  PostServer server(network, kFirstServer);
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100, {"http"}}};
  again.add(1, "a", "one");
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  settle();
  EXPECT_EQ(server.accepted, "one\n");
  EXPECT_EQ(again.maybe_duplicate, 0u);
}

TEST_F(HttpUpstreamTest, finds_the_events_that_a_server_refuses) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) {
    const bool bad = r.body.find("bad") != r.body.npos;
    return http::Response{.status = bad ? 400 : 200, .body = bad ? "Cannot parse input" : ""};
  };
  source.add(1, "a", "one\nbad 1\ntwo\nthree\nfour");
  source.add(1, "a", "bad 2\nfive");
  start();
  settle();
  EXPECT_EQ(source.delivered, 5u);
  EXPECT_THAT(source.letters,
              ElementsAre(test::LineSource::Letter{4, 10, "bad 1\n"}, test::LineSource::Letter{25, 31, "bad 2\n"}));
  EXPECT_EQ(source.rejects.front(), "HTTP 400 Bad Request: Cannot parse input");
  EXPECT_EQ(source.settled_at[1], 36u);
  for (const char* line : {"one\n", "two\n", "three\n", "four\n", "five\n"})
    EXPECT_THAT(server.accepted, HasSubstr(line));
  EXPECT_EQ(server.accepted.size(), 24u) << "each line once";
}

TEST_F(HttpUpstreamTest, divides_requests_that_are_too_large) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) { return http::Response{.status = r.body.size() > 8 ? 413 : 200}; };
  source.add(1, "a", "1\n2\n3\n4\n5\n6\n7\n8\n9\nlong line");
  start();
  settle();
  EXPECT_EQ(server.accepted, "1\n2\n3\n4\n5\n6\n7\n8\n9\n");
  EXPECT_THAT(source.letters, ElementsAre(test::LineSource::Letter{18, 28, "long line\n"}));
  std::set<std::string> ids;
  for (const std::string& id : server.ids()) EXPECT_TRUE(ids.insert(id).second) << "other events, another id";
}

TEST_F(HttpUpstreamTest, waits_as_long_as_the_server_asks_for_and_until_it_accepts_the_login) {
  PostServer server(network, kFirstServer);
  std::string token = "old";
  options.authorization = [&token] { return "Bearer " + token; };
  server.respond = [](const http::Request& r) {
    return http::Response{.status = r.fields.single("authorization") == "Bearer new" ? 200 : 401};
  };
  source.add(1, "a", "one");
  start();
  settle(10min);
  EXPECT_THAT(source.letters, IsEmpty()) << "the login may be corrected";
  EXPECT_EQ(receiver().last_error, "HTTP 401 Unauthorized");
  EXPECT_LT(server.requests.size(), 30u) << "attempts become rare";
  token = "new";
  settle(20s);
  EXPECT_EQ(server.accepted, "one\n");
  EXPECT_EQ(source.maybe_duplicate, 0u) << "a refused login stores nothing";
  server.respond = [](const http::Request&) {
    return http::Response{.status = 429, .fields = {{"Retry-After", "60"}}};
  };
  source.add(1, "a", "two");
  settle();
  const size_t before = server.requests.size();
  settle(50s);
  EXPECT_EQ(server.requests.size(), before);
  settle(20s);
  EXPECT_EQ(server.requests.size(), before + 1);
}

TEST_F(HttpUpstreamTest, uses_the_next_server_while_one_fails) {
  PostServer second(network, kSecondServer);
  options.servers.push_back({kSecondServer, "/other", false});
  start();
  source.add(1, "a", "one");
  settle();
  EXPECT_EQ(second.accepted, "one\n");
  EXPECT_EQ(second.requests.front().target, "/other");
  PostServer first(network, kFirstServer);
  source.add(1, "a", "two");
  settle(20s);
  source.add(1, "a", "three");
  settle();
  EXPECT_THAT(first.accepted, HasSubstr("three\n"));
}

TEST_F(HttpUpstreamTest, an_event_that_breaks_the_server_does_not_block_the_others) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) {
    return http::Response{.status = r.body.find("bomb") != r.body.npos ? 500 : 200};
  };
  source.add(1, "a", "one\nbomb\ntwo\nthree");
  start();
  for (int i = 0; i < 60; ++i) {
    settle(3s);
    source.add(2, "b", "later");
  }
  EXPECT_THAT(source.letters, ElementsAre(test::LineSource::Letter{4, 9, "bomb\n"}));
  EXPECT_GE(source.delivered, 60u);
  EXPECT_EQ(source.settled_at[1], 19u);
}

TEST_F(HttpUpstreamTest, two_events_that_break_the_server_do_not_block_the_others) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) {
    return http::Response{.status = r.body.find("bomb") != r.body.npos ? 500 : 200};
  };
  start();
  for (const char* bomb : {"bomb 1", "bomb 2"}) {  // a batch each
    source.add(1, "a", bomb);
    settle(3s);
  }
  for (int i = 0; i < 60; ++i) {
    source.add(2, "b", "later");
    settle(5s);
  }
  EXPECT_THAT(source.letters, UnorderedElementsAre(test::LineSource::Letter{0, 7, "bomb 1\n"},
                                                   test::LineSource::Letter{7, 14, "bomb 2\n"}));
  EXPECT_EQ(source.delivered, 60u);
}

TEST_F(HttpUpstreamTest, a_server_that_fails_always_gets_few_batches_and_makes_no_dead_letters) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request&) { return http::Response{.status = 500}; };
  start();
  for (int i = 0; i < 100; ++i) {
    source.add(1, "a", "x");
    settle(3s);
  }
  settle(10min);
  std::set<std::string> batches;
  for (const std::string& id : server.ids()) batches.insert(id.substr(0, 32));
  EXPECT_GT(batches.size(), 2u);
  EXPECT_LE(batches.size(), 17u);
  server.respond = [](const http::Request&) { return http::Response{}; };
  settle(5min);
  EXPECT_THAT(source.letters, IsEmpty());
  EXPECT_EQ(source.delivered, 100u);
  EXPECT_EQ(server.accepted.size(), 200u) << "each line once";
}

TEST_F(HttpUpstreamTest, a_server_that_refuses_everything_keeps_its_events) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request&) { return http::Response{.status = 400}; };
  std::string many = "x";
  for (int i = 0; i < 500; ++i) many += "\nx";
  source.add(1, "a", many);
  start();
  settle(60s);
  EXPECT_GE(source.letters.size(), post::kRefusalsMax);
  EXPECT_LT(source.letters.size(), 50u);
  EXPECT_EQ(receiver().state, link::ReceiverState::idle);
}

TEST_F(HttpUpstreamTest, sends_again_only_the_documents_that_elasticsearch_did_not_store) {
  PostServer server(network, kFirstServer);
  options.body = {post::Format::elasticsearch, "here", {}};
  options.encoding = HttpUpstreamOptions::Encoding::gzip;
  server.respond = [&server](const http::Request&) {
    if (server.requests.size() > 1)
      return http::Response{.body = R"({"errors":true,"items":[{"create":{"status":409}}]})"};
    return http::Response{.body = R"({"errors":true,"items":[{"create":{"status":201}},{"create":{"status":400}},)"
                                  R"({"create":{"status":503}}]})"};
  };
  source.add(1, "a", "one\nwrong\nthree");
  start();
  settle();
  ASSERT_EQ(server.requests.size(), 2u);
  EXPECT_THAT(server.requests[0].target, HasSubstr("/in?filter_path=errors,"));
  EXPECT_EQ(server.requests[0].fields.single("content-encoding"), "gzip");
  const std::string again = gunzip(server.requests[1].body, 10'000).value();
  EXPECT_THAT(again, HasSubstr("three"));
  EXPECT_EQ(again.find("one"), again.npos);
  EXPECT_THAT(source.letters, ElementsAre(test::LineSource::Letter{4, 10, "wrong\n"}));
  EXPECT_EQ(source.delivered, 2u);
  EXPECT_EQ(source.duplicate, 1u);
}

TEST_F(HttpUpstreamTest, a_denied_index_gets_one_document_until_it_exists_also_after_a_restart) {
  PostServer server(network, kFirstServer);
  options.body = {post::Format::elasticsearch, "here", {}};
  bool exists = false;
  server.respond = [&exists](const http::Request&) {
    return exists ? http::Response{.body = R"({"errors":false})"} : http::Response{.status = 404};
  };
  const auto expect_single_retries = [&] {
    settle(10s);
    ASSERT_GT(server.requests.size(), 2U);
    for (size_t i = 1; i < server.requests.size(); ++i) EXPECT_EQ(count_newlines(server.requests[i].body), 2U) << i;
    server.requests.clear();
  };
  source.add(1, "a", "one\ntwo\nthree");
  start();
  expect_single_retries();
  upstream.reset();  // killed
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100, {"http"}}};
  again.add(1, "a", "one\ntwo\nthree");
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  expect_single_retries();
  exists = true;
  settle(60s);
  EXPECT_EQ(again.delivered, 3U);
}

TEST_F(HttpUpstreamTest, a_missing_table_delays_only_its_own_category) {
  PostServer server(network, kFirstServer);
  options.servers.front().target = "/?query=INSERT+INTO+{category}";
  server.respond = [](const http::Request& r) {
    return http::Response{.status = r.target.ends_with("missing") ? 404 : 200};
  };
  source.add(1, "missing", "one\ntwo");
  start();
  for (int i = 0; i < 40; ++i) {
    source.add(2, "there", "x");
    settle(3s);
  }
  EXPECT_GE(source.delivered, 39u);
  EXPECT_THAT(source.letters, IsEmpty());
  EXPECT_EQ(receiver().pause_reason, "category missing: HTTP 404 Not Found");
  EXPECT_EQ(server.requests.front().target, "/?query=INSERT+INTO+missing");
}

TEST_F(HttpUpstreamTest, a_category_without_a_table_that_keeps_producing_does_not_stop_the_others) {
  PostServer server(network, kFirstServer);
  options.servers.front().target = "/{category}";
  delivery.batch_interval = 10ms;
  server.respond = [](const http::Request& r) { return http::Response{.status = r.target == "/missing" ? 404 : 200}; };
  start();
  for (int i = 0; i < 100; ++i) {  // many batches before the first one has failed often enough
    source.add(1, "missing", "x");
    source.add(2, "there", "y");
    settle(100ms);
  }
  for (int i = 0; i < 200; ++i) {
    source.add(2, "there", "y");
    settle(5s);
  }
  EXPECT_EQ(source.delivered, 300u);
  server.respond = [](const http::Request&) { return http::Response{}; };  // the table is created
  settle(20s);
  EXPECT_THAT(source.letters, IsEmpty());
  EXPECT_EQ(std::ranges::count(server.accepted, 'x'), 100);
  EXPECT_EQ(source.settled_at[1], 200u);
}

TEST_F(HttpUpstreamTest, the_lines_around_a_stack_trace_keep_their_order) {
  PostServer server(network, kFirstServer);
  server.respond = refuse_bad;
  source.add(1, "a", lines("bad", 100) + "\n" + lines("good", 100));
  start();
  run_slowly(server, 1100ms);
  source.add(1, "a", "last");
  run_slowly(server, 4s);
  EXPECT_EQ(server.accepted, lines("good", 100) + "\nlast\n");
  EXPECT_EQ(dead_lines(), 100u);
  EXPECT_EQ(source.delivered, 101u);
}

TEST_F(HttpUpstreamTest, a_long_run_of_refused_lines_delays_later_ones_shortly_and_other_categories_not_at_all) {
  PostServer server(network, kFirstServer);
  server.respond = refuse_bad;
  delivery.batch_bytes = 32UL * 1024;
  delivery.batch_interval = 100ms;
  for (int i = 0; i < 10; ++i) source.add(1, "a", lines("bad", 1000) + (i == 9 ? "\ngood" : ""));
  source.add(2, "b", "other");
  start();
  run_slowly(server, 400ms);
  EXPECT_EQ(server.accepted, "other\n");
  source.add(1, "a", "later");
  source.add(2, "b", "second");
  run_slowly(server, 400ms);
  EXPECT_EQ(server.accepted, "other\nsecond\n");
  run_slowly(server, 15s);
  EXPECT_THAT(server.accepted, HasSubstr("good\n"));
  EXPECT_THAT(server.accepted, HasSubstr("later\n"));
  run_slowly(server, 3min);
  EXPECT_EQ(dead_lines(), 10'000u);
  EXPECT_EQ(source.delivered, 4u);
}

TEST_F(HttpUpstreamTest, good_lines_between_two_long_runs_of_refused_ones_are_found) {
  PostServer server(network, kFirstServer);
  server.respond = refuse_bad;
  source.add(1, "a", lines("bad", 10'000) + "\n" + lines("good", 100) + "\n" + lines("bad", 3000));
  start();
  run_slowly(server, 30s, 20ms);
  EXPECT_EQ(count_newlines(server.accepted), 100u);
}

TEST_F(HttpUpstreamTest, one_accepted_request_is_enough_to_find_the_cause_of_a_failing_one) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) { return http::Response{.status = r.body.contains("bomb") ? 500 : 200}; };
  source.add(1, "a", "one\nbomb\ntwo");
  start();
  settle(3s);
  source.add(1, "a", "later");
  for (int i = 0; i < 100; ++i) settle();
  EXPECT_EQ(source.delivered, 3u);
  EXPECT_THAT(source.letters, ElementsAre(test::LineSource::Letter{4, 9, "bomb\n"}));
}

TEST_F(HttpUpstreamTest, a_corrected_server_gets_the_backlog_that_it_has_refused) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request&) { return http::Response{.status = 400}; };
  start();
  for (int i = 0; i < 20; ++i) {
    source.add(1, "a", lines("line", 500));
    run_slowly(server, 15s);
  }
  EXPECT_LT(server.requests.size(), 4000u);
  server.respond = [](const http::Request&) { return http::Response{}; };
  run_slowly(server, 30s);
  EXPECT_EQ(dead_lines(), post::kRefusalsMax);
  EXPECT_EQ(source.delivered, 10'000 - post::kRefusalsMax);
  EXPECT_EQ(receiver().state, link::ReceiverState::ready);
}

TEST_F(HttpUpstreamTest, a_backlog_that_is_too_old_for_loki_needs_few_requests) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::loki;
  server.respond = [](const http::Request& r) {
    if (r.body.contains("time_replaced")) return http::Response{};
    return http::Response{.status = 400, .body = "entry for stream '{}' has timestamp too old: 2020-01-01T00:00:00Z"};
  };
  source.add(1, "a", lines("old", 50'000) + "\nnew");
  start();
  run_slowly(server, 10s);
  EXPECT_EQ(dead_lines(), 0u);
  EXPECT_EQ(source.delivered, 50'001u);
  EXPECT_LE(server.requests.size(), 10u) << "with their original times they fill five requests, each refused once";
}

TEST_F(HttpUpstreamTest, events_wait_while_loki_refuses_each_time_and_then_follow_its_clock) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::loki;
  http::Response refusal{.status = 400, .body = "entry for stream '{}' has timestamp too new: 2026-01-01T00:00:00Z"};
  server.respond = [&](const http::Request& r) {
    return r.body.contains("[\"1600000000") ? http::Response{} : refusal;
  };
  source.accepted_at = loop.wall_now();
  source.add(1, "a", "one\ntwo");
  start();
  settle(60s);
  EXPECT_EQ(dead_lines() + source.delivered, 0u);
  EXPECT_THAT(receiver().last_error, HasSubstr("too new"));
  refusal.fields.add("Date", "Sun, 13 Sep 2020 12:26:40 GMT");
  settle(60s);
  EXPECT_EQ(source.delivered, 2u);
}

TEST_F(HttpUpstreamTest, tiny_events_form_requests_of_a_bounded_size_with_ids_of_their_own) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::otlp;
  source.add(1, "a", std::string(49'999, '\n'));
  start();
  settle();
  EXPECT_EQ(source.delivered, 50'000u);
  const std::vector<std::string> ids = server.ids();
  EXPECT_EQ(std::set(ids.begin(), ids.end()).size(), ids.size());
  for (const http::Request& r : server.requests) EXPECT_LE(r.body.size(), delivery.batch_bytes);
}

TEST_F(HttpUpstreamTest, a_divided_batch_forms_the_same_requests_after_a_crash) {
  PostServer server(network, kFirstServer);
  options.body.envelopes = true;
  delivery.batch_bytes = 64UL * 1024;
  const auto until_the_third = [&server](const http::Request&) {
    return http::Response{.status = server.requests.size() < 3 ? 200 : PostServer::kSilence};
  };
  server.respond = until_the_third;
  source.add(1, "a", lines("one", 500) + "\n" + lines("two", 500));
  start();
  settle();
  ASSERT_EQ(server.requests.size(), 3u);
  const std::vector<std::string> before = server.ids();
  const std::vector<http::Request> sent = std::exchange(server.requests, {});
  upstream.reset();  // killed
  server.respond = [](const http::Request&) { return http::Response{}; };
  test::LineSource again;
  again.open = {{StreamId{1}, 0, 0, 100'000, {"http"}}};
  again.add(1, "a", lines("one", 500));
  again.add(1, "a", lines("two", 500));
  DeliveryDriver second(delivery, protocol(), store, committer, {&again});
  second.start();
  settle(4s);
  ASSERT_EQ(again.delivered, 1000u);
  for (size_t n = 0; n < before.size(); ++n) {
    EXPECT_EQ(server.ids().at(n), before[n]);
    EXPECT_EQ(server.requests.at(n).body, sent[n].body);
  }
}

TEST_F(HttpUpstreamTest, a_refused_size_is_not_sent_again_for_a_minute) {
  PostServer server(network, kFirstServer);
  size_t body_max = 50'000, refusals = 0;
  server.respond = [&](const http::Request& r) {
    refusals += r.body.size() > body_max;
    return http::Response{.status = r.body.size() > body_max ? 413 : 200};
  };
  start();
  std::string sent;
  for (int batch = 0; batch < 10; ++batch) {
    source.add(1, "a", lines("line", 15'000));
    sent += lines("line", 15'000) + "\n";
    settle();
  }
  EXPECT_TRUE(server.accepted == sent);
  EXPECT_LE(refusals, 3u);
  body_max = SIZE_MAX;
  settle(post::RefusedSize::kLasts);
  source.add(1, "a", lines("line", 15'000));
  settle();
  EXPECT_EQ(count_newlines(server.requests.back().body), 15'000u);
}

TEST_F(HttpUpstreamTest, only_a_server_that_answers_an_empty_request_gets_the_parts_of_one_that_it_cuts) {
  PostServer server(network, kFirstServer);
  start();
  for (const int empty : {PostServer::kClose, 401, 503, 200}) {
    server.respond = [empty](const http::Request& r) {
      return http::Response{.status = r.body.empty() ? empty : r.body.size() > 50'000 ? PostServer::kClose : 200};
    };
    EXPECT_EQ(server.accepted, "");
    if (empty == PostServer::kClose) source.add(1, "a", lines("line", 15'000));
    settle(1min);
    settle(1min);
  }
  EXPECT_TRUE(server.accepted == lines("line", 15'000) + "\n");
}

TEST_F(HttpUpstreamTest, an_otlp_request_is_not_repeated_if_the_server_has_accepted_its_size) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::otlp;
  server.respond = refuse_bad;
  source.add(1, "a", lines("fine", 2000));
  start();
  settle();
  source.add(1, "a", lines("bad", 1000));
  settle();
  EXPECT_EQ(server.requests.size(), 2u);
  EXPECT_EQ(dead_lines(), 1000u);
}

TEST_F(HttpUpstreamTest, a_category_for_which_an_otlp_server_stays_busy_leaves_the_request_of_the_others) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::otlp;
  server.respond = [](const http::Request& r) { return http::Response{.status = r.body.contains("full") ? 503 : 200}; };
  source.add(1, "full", "one");
  source.add(2, "other", "two");
  start();
  for (int i = 0; i < 90; ++i) settle();
  EXPECT_EQ(source.delivered, 1u);
  EXPECT_THAT(source.letters, IsEmpty());
}

TEST_F(HttpUpstreamTest, documents_that_elasticsearch_refuses_all_wait_for_a_proof_and_delay_no_others) {
  PostServer server(network, kFirstServer);
  options.body.format = post::Format::elasticsearch;
  server.respond = [](const http::Request& r) {
    std::string items;
    for (size_t n = count_newlines(r.body) / 2; n > 0; --n) items += R"(,{"create":{"status":400}})";
    if (!r.body.contains("bad ")) return http::Response{.body = R"({"errors":false})"};
    return http::Response{.body = R"({"errors":true,"items":[)" + items.substr(1) + "]}"};
  };
  source.add(1, "a", lines("bad", 100));
  start();
  settle(60s);
  EXPECT_THAT(source.letters, IsEmpty());
  source.add(1, "a", "good");
  settle(3s);
  EXPECT_EQ(dead_lines(), 100u);
  EXPECT_EQ(source.delivered, 1u);
}

TEST_F(HttpUpstreamTest, an_overloaded_server_gets_the_same_request_again_before_all_later_ones) {
  PostServer server(network, kFirstServer);
  start();
  const http::Response parts{.status = 500, .body = "Code: 252, e.displayText() = DB::Exception: Too many parts (300)"};
  for (const http::Response& overload : {http::Response{.status = 504}, http::Response{.status = 0}, parts}) {
    server.requests.clear();
    server.accepted.clear();
    server.respond = [&](const http::Request&) { return server.requests.size() <= 12 ? overload : http::Response{}; };
    source.add(1, "a", lines("line", 100));
    settle(3s);
    source.add(1, "a", "later");
    settle(3min);
    EXPECT_EQ(server.accepted, lines("line", 100) + "\nlater\n");
    const std::vector<std::string> ids = server.ids();
    EXPECT_EQ(std::ranges::count(ids, ids.front()), 13);
    EXPECT_EQ(ids.size(), 14u);
  }
}

TEST_F(HttpUpstreamTest, an_overloaded_table_delays_only_its_own_category) {
  PostServer server(network, kFirstServer);
  options.servers.front().target = "/{category}";
  server.respond = [](const http::Request& r) { return http::Response{.status = r.target == "/slow" ? 503 : 200}; };
  start();
  for (int i = 0; i < 30; ++i) {
    source.add(1, "slow", std::to_string(i));
    source.add(2, "quick", "x");
    settle(3s);
  }
  EXPECT_GE(count_newlines(server.accepted), 29u);
  server.respond = [](const http::Request&) { return http::Response{}; };
  settle(30s);
  std::erase(server.accepted, 'x');
  std::erase(server.accepted, '\n');
  EXPECT_EQ(server.accepted, "01234567891011121314151617181920212223242526272829");
}

TEST_F(HttpUpstreamTest, an_event_that_is_never_answered_does_not_block_the_others_for_ever) {
  PostServer server(network, kFirstServer);
  server.respond = [](const http::Request& r) { return http::Response{.status = r.body.contains("bomb") ? 0 : 200}; };
  source.add(1, "a", "one\nbomb\ntwo");
  start();
  for (int i = 0; i < 240; ++i) {
    settle(5s);
    source.add(2, "b", "later");
  }
  settle(5s);
  EXPECT_THAT(source.letters, ElementsAre(test::LineSource::Letter{4, 9, "bomb\n"}));
  EXPECT_EQ(source.delivered, 242u);
}

TEST_F(HttpUpstreamTest, two_categories_never_share_a_name_in_a_query) {
  PostServer server(network, kFirstServer);
  options.servers.front().target = "/?table={category}";
  start();
  source.add(1, "app.v2", "one");
  settle();
  upstream.reset();
  start();
  source.add(2, "app_v2", "two");
  source.add(1, "app.v2", "three");
  settle();
  std::map<std::string, std::string> targets;
  for (const http::Request& r : server.requests) targets[r.body] = r.target;
  EXPECT_EQ(targets["one\n"], "/?table=app_v2");
  EXPECT_EQ(targets["three\n"], "/?table=app_v2");
  EXPECT_THAT(targets["two\n"], testing::MatchesRegex("/.table=app_v2_[0-9a-f]{16}"));
  EXPECT_THAT(upstream->status().name_clashes, ElementsAre(HasSubstr("app_v2 belongs to \"app.v2\"")));
}

TEST_F(HttpUpstreamTest, an_idle_server_is_ready_while_it_accepts_connections) {
  start();
  settle();
  EXPECT_EQ(receiver().state, link::ReceiverState::idle);
  EXPECT_EQ(receiver().last_error, "connection refused");
  {
    const PostServer server(network, kFirstServer);
    settle(15s);
    EXPECT_EQ(receiver().state, link::ReceiverState::ready);
    EXPECT_THAT(server.requests, IsEmpty());
  }
  settle(70s);
  EXPECT_EQ(receiver().state, link::ReceiverState::idle);
}

}  // namespace
}  // namespace ph::relay
