// The LSD protocol over an in-memory network: the server with the real files sink and segment log, and the upstream
// with a server controlled by the test.
#include <gtest/gtest.h>

#include <deque>

#include "base/compression.h"
#include "codec/event/block.h"
#include "service/events/delivery_driver.h"
#include "service/lsd/lsd_server.h"
#include "service/lsd/lsd_upstream.h"
#include "support/line_source.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_network.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

const port::Endpoint kOne{"127.0.0.1", 3701};
const port::Endpoint kTwo{"127.0.0.1", 3702};
const NodeId kSelf = Random(7).node_id();

std::string request(const std::vector<std::tuple<std::string, lsd::Token, std::string>>& events) {
  std::string out;
  size_t begun = lsd::begin_frame(out);
  for (const auto& [category, token, payload] : events) lsd::put_event(out, category, token, payload);
  lsd::end_frame(out, begun, lsd::kRequestNewEvents);
  return out;
}

/// A client that sends the bytes of the test and stores the responses.
class Client : public port::ConnectionHandler {
 public:
  Client(port::Network& network, const port::Endpoint& to) : connection_(network.connect(to, {}, *this)) {}
  void on_open(port::Connection&) override { open = true; }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    size_t taken = 0;
    for (;;) {
      auto frame = lsd::decode_frame(bytes.substr(taken));
      EXPECT_TRUE(frame);
      if (!frame || frame->consumed == 0) return {taken, 0};
      taken += frame->consumed;
      answers.push_back(lsd::decode_response(frame->id, frame->body, 1000).value());
      if (at_answer) at_answer();
    }
  }
  void on_close(port::Connection&, const Error&) override { closed = true; }
  void send(ByteView bytes) { connection_->send_copy(bytes); }
  void close() { connection_.reset(); }

  std::deque<lsd::Response> answers;
  std::function<void()> at_answer;
  bool open = false, closed = false;

 private:
  std::unique_ptr<port::Connection> connection_;
};

struct LsdTest : testing::Test {
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  test::MemoryFabric fabric;
  test::MemoryNetwork network{fabric, loop};
  std::unique_ptr<commit::Committer> committer;

  LsdTest() {
    fabric.window = 32 * 1024 * 1024;  // a frame is shown whole
    committer = std::make_unique<commit::Committer>(loop, disk, store);
  }
  void settle(Duration by = 2s) {
    for (int i = 0; i < 40; ++i) loop.advance(by / 40);
  }
};

// --- the server

struct LsdServerTest : LsdTest {
  std::unique_ptr<chunk::FilesSink> sink;
  std::unique_ptr<spool::SegmentLog> log;
  std::unique_ptr<LsdServer> server;
  bool full = false;

  void start(bool with_log = false) {
    files.make_directories("/far").value();
    chunk::FilesSinkOptions options;
    options.dir = "/far/events";
    options.state_directory = "/far/state";
    sink = chunk::FilesSink::open(options, loop, files, store, *committer).value();
    if (with_log)
      log =
          spool::SegmentLog::open({.name = "default", .directory = "/far/spool"}, files, store, loop.random()).value();
    LsdServerOptions server_options{.bind = kOne, .self = kSelf};
    server_options.routes.push_back({"default", log.get(), [this] { return full; }});
    server_options.route_of = [](std::string_view) { return 0; };
    server = std::make_unique<LsdServer>(std::move(server_options), loop, network, store, *committer, sink.get());
    server->load().value();
    server->start().value();
  }
  std::string lines(const std::string& category) {
    std::string all;
    for (const std::string& path : files.paths())
      if (path.starts_with("/far/events/" + category + "/" + category + "-")) all += files.content(path);
    return all;
  }
  static std::vector<lsd::Token> tokens(const lsd::Response& answer) {
    const auto* got = std::get_if<std::vector<lsd::Token>>(&answer);
    return got ? *got : std::vector<lsd::Token>{};
  }
};

TEST_F(LsdServerTest, answers_after_the_commit_and_not_before) {
  start();
  Client client(network, kOne);
  disk.hold();
  client.send(request({{"clicks", {1, 18}, "first\nsecond line\n"}}));
  settle();
  EXPECT_TRUE(client.answers.empty());
  EXPECT_EQ(server->stats().events, 0u);
  disk.release();
  settle();
  ASSERT_EQ(client.answers.size(), 1u);
  EXPECT_EQ(tokens(client.answers[0]), (std::vector<lsd::Token>{{1, 18}}));
  EXPECT_EQ(lines("clicks"), "first\nsecond line\n");
  EXPECT_EQ(server->stats().events, 2u);
  EXPECT_EQ(server->direct_counters()["default"].events, 2u);
}

TEST_F(LsdServerTest, what_was_answered_survives_a_power_cut_and_counters_agree) {
  start();
  Client client(network, kOne);
  client.send(request({{"clicks", {1, 2}, "a\n"}}));
  settle();
  ASSERT_EQ(client.answers.size(), 1u);
  files.cut_power();
  store.cut_power(loop.random());
  EXPECT_EQ(lines("clicks"), "a\n") << "an answered line is synced";
  server.reset();
  sink.reset();
  start();
  EXPECT_EQ(server->stats().events, 1u);
}

TEST_F(LsdServerTest, one_request_at_a_time_and_pipelined_ones_in_order) {
  start();
  Client client(network, kOne);
  std::string all;
  for (uint64_t n = 0; n < 50; ++n) all += request({{"c" + std::to_string(n % 3), {n, n}, std::to_string(n) + "\n"}});
  fabric.chunk_max = 7;  // segments split anywhere
  client.send(all);
  settle(10s);
  ASSERT_EQ(client.answers.size(), 50u);
  for (uint64_t n = 0; n < 50; ++n) EXPECT_EQ(tokens(client.answers[n]), (std::vector<lsd::Token>{{n, n}}));
}

TEST_F(LsdServerTest, full_disk_holds_the_answer_and_writes_once_when_there_is_room) {
  start();
  files.capacity = files.used() + 50;
  Client client(network, kOne), gone(network, kOne);
  std::string payload;
  for (int i = 0; i < 100; ++i) payload += "a line of about thirty bytes " + std::to_string(i) + "\n";
  client.send(request({{"clicks", {1, 1}, payload}}));
  gone.send(request({{"clicks", {2, 2}, payload}}));
  settle(5s);
  EXPECT_TRUE(client.answers.empty());
  EXPECT_EQ(server->stats().held, 2u);
  EXPECT_EQ(server->stats().refused, 0u) << "back-pressure, not an error loop";
  gone.close();
  settle();
  EXPECT_EQ(server->stats().held, 1u);
  EXPECT_EQ(server->stats().abandoned, 1u);
  files.capacity = UINT64_MAX;
  settle(5s);
  ASSERT_EQ(client.answers.size(), 1u);
  EXPECT_EQ(lines("clicks"), payload) << "no torn line, nothing twice, nothing of who gave up";
  EXPECT_EQ(server->stats().events, 100u);
  client.send(request({{"clicks", {1, 3}, "more\n"}}));
  settle();
  EXPECT_EQ(client.answers.size(), 2u);
}

TEST_F(LsdServerTest, a_full_spool_holds_and_a_line_of_any_length_passes) {
  start(true);
  full = true;
  Client client(network, kOne);
  std::string payload = std::string(9 * 1024 * 1024, 'x') + "\n" + std::string(300 * 1024, 'y') + "\nz\n";
  client.send(request({{"clicks", {1, 1}, payload}}));
  settle();
  EXPECT_TRUE(client.answers.empty());
  full = false;
  settle(3s);
  ASSERT_EQ(client.answers.size(), 1u);
  auto cursor = log->read_from(log->first_sequence());
  std::vector<event::Block> blocks;
  for (auto record = cursor->next(); record && *record; record = cursor->next())
    blocks.push_back(event::decode((*record)->block).value());
  ASSERT_EQ(blocks.size(), 4u);
  EXPECT_TRUE(blocks[0].piece && blocks[1].piece) << "longer than a frame of a link could be sure to carry";
  std::string joined;
  for (const event::Block& b : blocks) {
    joined += b.payload.view();
    if (b.piece && &b == &blocks[0]) joined.pop_back();
    EXPECT_EQ(b.id.origin, kSelf);
  }
  EXPECT_EQ(joined, payload);
  EXPECT_EQ(blocks[1].id.first, blocks[0].id.last);
  EXPECT_EQ(blocks[3].id.first, blocks[2].id.last);
}

TEST_F(LsdServerTest, nothing_of_a_refused_request_is_written) {
  start();
  Client client(network, kOne);
  client.send(request({{"good", {1, 1}, "a\n"}, {"../evil", {1, 2}, "b\n"}}));
  settle();
  ASSERT_EQ(client.answers.size(), 1u);
  EXPECT_EQ(std::get<lsd::Generic>(client.answers[0]).text, lsd::kWriteFailed);
  EXPECT_EQ(lines("good"), "");
  for (const std::string& path : files.paths()) EXPECT_EQ(path.find("evil"), std::string::npos);
  client.send(request({{"good", {1, 1}, "a\n"}}));
  settle();
  EXPECT_EQ(lines("good"), "a\n");
}

TEST_F(LsdServerTest, large_frames_wait_for_each_other_and_a_stalled_one_is_given_up) {
  start();
  std::deque<Client> clients;
  std::string body(15 * 1024 * 1024, 'x');
  body.back() = '\n';
  std::string large = request({{"large", {1, 1}, body}});
  for (int i = 0; i < 4; ++i) clients.emplace_back(network, kOne).send(ByteView(large).substr(0, 8 + i));
  settle();
  Client small(network, kOne);
  small.send(request({{"small", {2, 2}, "s\n"}}));
  settle();
  EXPECT_EQ(small.answers.size(), 1u) << "a small request does not wait behind large ones that do not come";
  for (int i = 0; i < 4; ++i) clients[static_cast<size_t>(i)].send(ByteView(large).substr(8 + static_cast<size_t>(i)));
  for (int i = 0; i < 100 && !std::ranges::all_of(clients, [](auto& c) { return c.answers.size() == 1; }); ++i)
    settle();
  EXPECT_TRUE(std::ranges::all_of(clients, [](auto& c) { return c.answers.size() == 1; }));
  clients[0].send(ByteView(large).substr(0, 100));
  settle(LsdServer::kFrameTimeout + 3s);
  EXPECT_TRUE(clients[0].closed);
  EXPECT_EQ(server->stats().protocol_errors, 1u);
}

TEST_F(LsdServerTest, large_frames_that_are_only_announced_delay_nobody) {
  start();
  std::string body(15 * 1024 * 1024, 'x');
  body.back() = '\n';
  const std::string large = request({{"large", {1, 1}, body}});
  std::deque<Client> silent;
  for (int i = 0; i < 6; ++i) silent.emplace_back(network, kOne).send(ByteView(large).substr(0, 9));
  settle();
  Client other(network, kOne);
  other.send(large);
  settle();
  EXPECT_EQ(other.answers.size(), 1U);
}

TEST_F(LsdServerTest, large_frames_are_served_in_turn_however_fast_a_client_comes_again) {
  start();
  std::string body(11 * 1024 * 1024, 'x');
  body.back() = '\n';
  const std::string large = request({{"large", {1, 1}, body}});
  ASSERT_GT(3 * large.size(), LsdServer::kFramesBytes);
  std::deque<Client> clients;
  constexpr size_t kEach = 3;
  std::string order;
  for (char name : {'a', 'b', 'c', 'd', 'e'}) {
    Client& client = clients.emplace_back(network, kOne);
    client.at_answer = [&, name] {
      order.push_back(name);
      if (client.answers.size() < kEach) client.send(large);
    };
    client.send(large);
  }
  clients[3].close();
  for (int i = 0; i < 100 && order.size() < 4 * kEach; ++i) settle();
  EXPECT_EQ(order, "abceabceabce");
}

TEST_F(LsdServerTest, inflated_lines_take_room_like_a_large_frame) {
  start();
  std::string body(12 * 1024 * 1024, 'x');
  body.back() = '\n';
  std::string small;
  const size_t begun = lsd::begin_frame(small);
  lsd::put_compressed_event(small, "gz", {1, 1}, gzip(body));
  lsd::end_frame(small, begun, lsd::kRequestNewEvents);
  ASSERT_LT(small.size(), FrameRoom::kFreeBytes);
  disk.hold();
  std::deque<Client> clients;
  for (int i = 0; i < 4; ++i) clients.emplace_back(network, kOne).send(small);
  settle();
  EXPECT_EQ(server->stats().waiting, 1U) << "two fit into the room, and one is outside";
  disk.release();
  for (int i = 0; i < 10; ++i) settle();
  EXPECT_EQ(server->stats().waiting, 0U);
  for (const Client& client : clients) EXPECT_EQ(client.answers.size(), 1U);
  EXPECT_EQ(lines("gz").size(), clients.size() * body.size());
}

TEST_F(LsdServerTest, stopping_answers_what_is_being_written_and_refuses_the_rest) {
  start();
  Client writing(network, kOne), idle(network, kOne);
  settle();
  disk.hold();
  writing.send(request({{"clicks", {1, 2}, "a\n"}}));
  settle();
  server->stop();
  settle();
  EXPECT_TRUE(idle.closed);
  disk.release();
  settle();
  ASSERT_EQ(writing.answers.size(), 1u);
  EXPECT_EQ(tokens(writing.answers[0]).size(), 1u);
  EXPECT_TRUE(writing.closed);
}

// --- the upstream

/// A server of which a test decides every answer.
class Server {
 public:
  class Session;
  struct Asked {
    Session* session;
    std::vector<lsd::Token> tokens;
    std::vector<std::string> categories;
    std::string lines;
  };
  Server(port::Network& network, const port::Endpoint& at) : Server(network, at, true) {}
  Server(port::Network& network, const port::Endpoint& at, bool answers) : answers_(answers) {
    listener_ = network
                    .listen(at, {},
                            [this](std::unique_ptr<port::Connection>&& c) -> port::ConnectionHandler* {
                              return sessions_.emplace_back(std::make_unique<Session>(*this, std::move(c))).get();
                            })
                    .value();
  }

  class Session : public port::ConnectionHandler {
   public:
    Session(Server& server, std::unique_ptr<port::Connection> connection)
        : server_(server), connection_(std::move(connection)) {}
    void on_open(port::Connection&) override { ++server_.connections; }
    port::Consumed on_data(port::Connection&, ByteView bytes) override {
      size_t taken = 0;
      for (;;) {
        auto frame = lsd::decode_frame(bytes.substr(taken)).value();
        if (frame.consumed == 0) return {taken, 0};
        taken += frame.consumed;
        Asked asked{this, {}, {}, {}};
        lsd::for_each_event(frame.body, [&](const lsd::Event& e) {
          asked.tokens.push_back(e.token);
          asked.categories.emplace_back(e.category);
          lsd::for_each_line(e, [&](ByteView line) { asked.lines += line; });
        }).value();
        server_.on_request(std::move(asked));
      }
    }
    void on_close(port::Connection&, const Error&) override { connection_.reset(); }
    void answer(std::vector<lsd::Token> tokens) {
      std::string out;
      size_t begun = lsd::begin_frame(out);
      for (const lsd::Token& t : tokens) lsd::put_offset(out, t);
      lsd::end_frame(out, begun, lsd::kResponseOffsets);
      if (connection_) connection_->send_copy(out);
    }
    void refuse() {
      if (connection_) connection_->send_copy(lsd::encode_error(-1, lsd::kWriteFailed));
    }
    void close() { connection_.reset(); }
    void say(ByteView bytes) { connection_->send_copy(bytes); }

   private:
    Server& server_;
    std::unique_ptr<port::Connection> connection_;
  };

  void answer_next() {
    Asked asked = std::move(waiting.front());
    waiting.pop_front();
    accept(asked);
  }
  void accept(const Asked& asked) {
    lines += asked.lines;
    asked.session->answer({asked.tokens.rbegin(), asked.tokens.rend()});
  }
  std::vector<std::unique_ptr<Session>>& sessions() { return sessions_; }

  std::function<bool(const Asked&)> takes = [](const Asked&) { return true; };
  std::deque<Asked> waiting;
  std::string lines;
  size_t requests = 0, connections = 0;

 private:
  void on_request(Asked asked) {
    ++requests;
    if (!answers_)
      waiting.push_back(std::move(asked));
    else if (takes(asked))
      accept(asked);
    else
      asked.session->refuse();
  }
  bool answers_;
  std::vector<std::unique_ptr<Session>> sessions_;
  std::unique_ptr<port::Listener> listener_;
};

struct LsdUpstreamTest : LsdTest {
  test::LineSource source;
  std::unique_ptr<DeliveryDriver> upstream;

  void start(std::vector<port::Endpoint> to, size_t connections = 4) {
    LsdUpstreamOptions options{.name = "old"};
    for (auto& at : to) options.addresses.push_back({at, 1});
    options.connections = connections;
    upstream = std::make_unique<DeliveryDriver>(DeliveryOptions{.name = "old"},
                                                std::make_unique<LsdUpstream>(options, loop, network), store,
                                                *committer, std::vector<port::EventSource*>{&source});
    upstream->start();
  }
  ~LsdUpstreamTest() override { upstream.reset(); }
};

TEST_F(LsdUpstreamTest, lines_arrive_and_the_source_is_told_on_disk) {
  Server server(network, kOne);
  for (int i = 0; i < 10; ++i) source.add(1, "clicks", std::to_string(i));
  start({kOne});
  settle();
  EXPECT_EQ(server.lines, "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n");
  EXPECT_EQ(source.delivered, 10u);
  EXPECT_EQ(source.settled_at[1], 20u);
  EXPECT_EQ(source.far_at[1], 20u) << "an answer is the end of the way";
  EXPECT_GT(source.persisted, 0u);
  EXPECT_EQ(source.maybe_duplicate, 0u);
}

TEST_F(LsdUpstreamTest, a_stream_has_one_request_in_flight_and_others_use_the_other_connections) {
  Server server(network, kOne, false);
  start({kOne});
  settle();
  for (uint64_t stream = 1; stream <= 3; ++stream) {
    source.add(stream, "c" + std::to_string(stream), "a");
    settle();
  }
  EXPECT_EQ(server.waiting.size(), 3u);
  source.add(1, "c1", "b");
  settle();
  EXPECT_EQ(server.waiting.size(), 3u) << "its first request is not answered";
  server.answer_next();
  settle();
  EXPECT_EQ(server.waiting.size(), 3u);
  EXPECT_EQ(server.waiting.back().lines, "b\n");
  while (!server.waiting.empty()) server.answer_next();
  settle();
  EXPECT_EQ(source.delivered, 4u);
}

TEST_F(LsdUpstreamTest, the_next_file_of_a_log_waits_for_the_request_of_its_rotation) {
  Server server(network, kOne, false);
  start({kOne});
  settle();
  for (const uint64_t file : {1, 2}) {
    source.add(file, "app", std::to_string(file));
    settle();
  }
  ASSERT_EQ(server.waiting.size(), 1u);
  server.answer_next();
  settle();
  ASSERT_EQ(server.waiting.size(), 1u);
  EXPECT_EQ(server.waiting.back().lines, "2\n");
}

TEST_F(LsdUpstreamTest, nothing_leaves_before_its_source_knows) {
  Server server(network, kOne);
  source.hold_persist = true;
  source.add(1, "clicks", "a");
  start({kOne});
  settle();
  EXPECT_EQ(server.requests, 0u);
  ASSERT_EQ(source.held.size(), 1u);
  std::exchange(source.held[0], nullptr)();
  settle();
  EXPECT_EQ(server.lines, "a\n");
}

TEST_F(LsdUpstreamTest, a_lost_connection_repeats_what_was_in_flight_in_order_once_it_is_counted) {
  Server server(network, kOne, false);
  start({kOne});
  settle();
  source.add(1, "clicks", "a");
  settle();
  source.add(1, "clicks", "b");
  source.hold_count = true;
  settle();
  server.waiting.front().session->close();
  server.waiting.clear();
  settle();
  EXPECT_EQ(source.maybe_duplicate, 1u) << "b never left";
  EXPECT_TRUE(server.waiting.empty()) << "not before the count is on disk";
  for (auto& durable : source.held) durable();
  settle();
  for (; !server.waiting.empty(); settle()) server.answer_next();
  EXPECT_EQ(server.lines, "a\nb\n");
  EXPECT_EQ(source.delivered, 2u);
}

TEST_F(LsdUpstreamTest, only_the_exact_tokens_are_an_answer) {
  Server server(network, kOne, false);
  start({kOne});
  source.add(1, "clicks", "a");
  settle();
  auto next = [&] {
    auto asked = server.waiting.front();
    server.waiting.pop_front();
    return asked;
  };
  for (int wrong = 0; wrong < 5; ++wrong) {
    ASSERT_EQ(server.waiting.size(), 1u) << wrong;
    auto asked = next();
    EXPECT_EQ(asked.tokens, (std::vector<lsd::Token>{{1, 2}})) << "stable over repetitions";
    if (wrong == 0) asked.session->answer({});
    if (wrong == 1) asked.session->answer({{1, 2}, {1, 2}});
    if (wrong == 2) asked.session->answer({{1, 3}});
    if (wrong == 3) asked.session->say("\xff\xff\xff\xff\xff\xff\xff\xff");
    if (wrong == 4) asked.session->refuse();
    settle(15s);
    EXPECT_EQ(source.delivered, 0u);
  }
  server.answer_next();
  settle();
  EXPECT_EQ(source.delivered, 1u);
  EXPECT_EQ(source.maybe_duplicate, 1u) << "counted once";
}

TEST_F(LsdUpstreamTest, a_refused_stream_goes_alone_and_delays_no_other) {
  Server server(network, kOne);
  server.takes = [](const Server::Asked& asked) {
    return std::ranges::find(asked.categories, "poison") == asked.categories.end();
  };
  for (uint64_t n = 0; n < 3; ++n) source.add(n + 1, n == 1 ? "poison" : "good", "x" + std::to_string(n));
  start({kOne});
  settle(3s);
  EXPECT_EQ(server.lines.size(), 6u) << server.lines;
  EXPECT_EQ(server.lines.find("x1"), std::string::npos);
  size_t before = server.requests;
  settle(60s);
  EXPECT_LE(server.requests - before, 20u) << "it backs off";
  source.add(1, "good", "more");
  settle(2s);
  EXPECT_TRUE(server.lines.ends_with("more\n"));
  server.takes = [](const Server::Asked&) { return true; };
  settle(16s);
  EXPECT_EQ(source.delivered, 4u);
}

TEST_F(LsdUpstreamTest, a_silent_receiver_loses_its_events_to_another) {
  Server silent(network, kOne, false);
  start({kOne, kTwo});
  settle();
  source.add(1, "a", "x");
  settle();
  ASSERT_EQ(silent.waiting.size(), 1u);
  Server good(network, kTwo);
  settle(45s);
  EXPECT_EQ(good.lines, "x\n");
  EXPECT_EQ(source.maybe_duplicate, 1u);
}

TEST_F(LsdUpstreamTest, idle_receivers_get_requests_in_turn) {
  Server one(network, kOne), two(network, kTwo);
  start({kOne, kTwo});
  settle();
  source.hold_use = true;  // a new stream waits for the disk, so the upstream looks for a connection twice
  for (uint64_t stream = 1; stream <= 10; ++stream) {
    source.add(stream, "c" + std::to_string(stream), "a");
    settle();
    source.held.back()();
    settle();
  }
  EXPECT_EQ(one.requests, 5u);
  EXPECT_EQ(two.requests, 5u);
}

TEST_F(LsdUpstreamTest, unsolicited_bytes_are_an_error_and_a_closed_idle_connection_comes_back) {
  Server server(network, kOne);
  start({kOne});
  settle();
  size_t before = server.connections;
  for (auto& s : server.sessions()) s->say("hello");
  settle(5s);
  EXPECT_GT(server.connections, before);
  source.add(1, "a", "x");
  settle();
  EXPECT_EQ(source.delivered, 1u);
}

TEST_F(LsdUpstreamTest, after_an_unclean_end_the_first_window_is_counted_and_after_a_clean_one_nothing) {
  Server server(network, kOne, false);
  start({kOne});
  source.add(1, "a", "x");
  settle();
  upstream.reset();  // killed with a request in flight
  server.waiting.clear();
  source.open = {{StreamId{1}, 0, 0, 100, {"lsd"}}};
  test::LineSource again;
  again.open = source.open;
  again.add(1, "a", "x");
  again.add(2, "b", "never sent before");
  const LsdUpstreamOptions options{.name = "old", .addresses = {{kOne, 1}}};
  {
    DeliveryDriver second({.name = "old"}, std::make_unique<LsdUpstream>(options, loop, network), store, *committer,
                          {&again});
    second.start();
    settle();
    while (!server.waiting.empty()) {
      server.answer_next();
      settle();
    }
    EXPECT_EQ(again.delivered, 2u);
    EXPECT_EQ(again.maybe_duplicate, 1u);
    second.finish();
    EXPECT_TRUE(second.drained());
    settle();
  }
  test::LineSource third;
  third.open = {{StreamId{1}, 2, 0, 100, {"lsd"}}};
  third.add(1, "a", "new");
  DeliveryDriver last({.name = "old"}, std::make_unique<LsdUpstream>(options, loop, network), store, *committer,
                      {&third});
  last.start();
  settle();
  server.answer_next();
  settle();
  EXPECT_EQ(third.delivered, 1u);
  EXPECT_EQ(third.maybe_duplicate, 0u);
}

TEST_F(LsdUpstreamTest, a_message_becomes_a_line_and_a_frame_never_grows_beyond_its_bound) {
  Server server(network, kOne);
  source.add_message(1, "t", "a\nb\\");
  source.add_message(1, "t", std::string(lsd::kLengthMax / 2, '\n'));  // twice as long as a line
  source.add_message(1, "t", "c");
  start({kOne});
  settle();
  EXPECT_EQ(server.lines, "a\\nb\\\\\nc\n");
  EXPECT_EQ(source.rejects, std::vector<std::string>{"longer than a frame of LSD's protocol"});
}

TEST_F(LsdUpstreamTest, the_marker_of_an_older_release_counts_its_events) {
  Server server(network, kOne);
  port::WriteBatch marker;
  marker.put("u/lsd/old", "\x01\x01");
  store.write(marker, true).value();
  source.open = {{StreamId{1}, 0, 0, 2, {"lsd"}}};
  source.add(1, "a", "x\nnew");
  start({kOne});
  settle();
  EXPECT_EQ(server.lines, "x\nnew\n");
  EXPECT_EQ(source.maybe_duplicate, 1u);
}

TEST_F(LsdUpstreamTest, stopping_waits_for_answers_without_sending_more) {
  Server server(network, kOne, false);
  start({kOne});
  source.add(1, "a", "x");
  settle();
  upstream->finish();
  source.add(1, "a", "y");
  settle();
  EXPECT_FALSE(upstream->drained());
  server.answer_next();
  settle();
  EXPECT_TRUE(upstream->drained());
  EXPECT_EQ(source.delivered, 1u);
  EXPECT_TRUE(server.waiting.empty());
}

}  // namespace
}  // namespace ph::relay
