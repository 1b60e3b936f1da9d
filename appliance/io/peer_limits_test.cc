// Limits that the sockets keep for every protocol: docs/listening.md.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "io/loop.h"
#include "io/peer_budget.h"
#include "support/raw_client.h"
#include "support/test_network.h"

namespace ph::io {
namespace {

/// Answers each byte with `answer`, and stops between two of them as port/network.h asks.
void answer_each_byte(Recorder& recorder, const std::string& answer) {
  recorder.at_data = [&recorder, answer](port::Connection& self, ByteView bytes) -> port::Consumed {
    size_t taken = 0;
    for (; taken < bytes.size() && !self.answers_full(); ++taken) self.answer(answer);
    recorder.data += bytes.substr(0, taken);
    return {taken, 0};
  };
}

/// A connection that counts received bytes and can stop reading.
class Reader {
 public:
  Reader(IoLoop& loop, const port::Endpoint& to, bool paused, std::string request = {}) {
    recorder.at_open = [paused, request = std::move(request)](port::Connection& self) {
      self.pause_reading(paused);
      self.send_copy(request);
    };
    recorder.at_data = [this](port::Connection& self, ByteView bytes) -> port::Consumed {
      received += bytes.size();
      if (after_read) after_read(self);
      return {bytes.size(), 0};
    };
    recorder.connection = loop.connect(to, {}, recorder);
  }

  Recorder recorder;
  size_t received = 0;
  std::function<void(port::Connection&)> after_read;
};

TEST(Answers, are_bounded_when_the_peer_does_not_read_and_go_on_when_it_does) {
  constexpr size_t kRequests = 1024;  // their answers are more than the kernel's buffers take
  const std::string answer(64 * 1024, 'a');
  IoLoop loop;
  Server server(loop, {}, [&](Recorder& r) { answer_each_byte(r, answer); });
  Reader client(loop, server.at(), true, std::string(kRequests, '?'));
  PH_EXPECT_SOON(loop, loop.counters().answer_pauses.get() > 0);
  Recorder& there = *server.clients.at(0);
  size_t most = 0;
  const auto note_most = [&] { most = std::max(most, there.connection->unsent_bytes()); };
  for (int calls = 0; std::exchange(calls, there.calls) != there.calls;)
    loop.run_until([&] { return note_most(), false; }, 50ms);
  EXPECT_LT(there.data.size(), kRequests) << "requests are not read while their answers cannot be sent";
  EXPECT_TRUE(there.connection->answers_full());
  client.recorder.connection->pause_reading(false);
  PH_EXPECT_SOON(loop, (note_most(), client.received == kRequests * answer.size()));
  EXPECT_LE(most, port::kAnswersMax + answer.size());
  EXPECT_EQ(there.data.size(), kRequests);
  EXPECT_FALSE(there.connection->answers_full());
}

TEST(Answers, do_not_end_a_pause_that_the_handler_asked_for) {
  IoLoop loop;
  const std::string answer(port::kAnswersMax + 1, 'a');
  Server server(loop, {}, [&](Recorder& r) {
    r.at_data = [&](port::Connection& self, ByteView bytes) -> port::Consumed {
      self.answer(answer);
      self.pause_reading(true);
      return {bytes.size(), 0};
    };
  });
  Reader client(loop, server.at(), false, "1");
  PH_EXPECT_SOON(loop, client.received == answer.size());
  Recorder& there = *server.clients.at(0);
  EXPECT_EQ(loop.counters().answer_pauses.get(), 1U);
  EXPECT_FALSE(there.connection->answers_full());
  client.recorder.connection->send_copy("2");
  loop.run_until([] { return false; }, 20ms);
  EXPECT_EQ(there.calls, 1);
  there.connection->pause_reading(false);
  PH_EXPECT_SOON(loop, there.calls == 2);
}

TEST(Answers, are_not_what_a_window_bounds_so_two_busy_peers_read_on) {
  const std::string much(32 * port::kAnswersMax, 'w');
  IoLoop loop;
  const auto send_much = [&](port::Connection& self) { self.send(Slice(much)); };
  Server server(loop, {}, [&](Recorder& r) { r.at_open = send_much; });
  Recorder client;
  client.at_open = send_much;
  client.connection = loop.connect(server.at(), {}, client);
  PH_EXPECT_SOON(loop, client.data.size() == much.size() && !server.clients.empty() &&
                           server.clients[0]->data.size() == much.size());
  EXPECT_EQ(loop.counters().answer_pauses.get(), 0U);
}

TEST(Output, that_the_peer_does_not_take_ends_the_connection_in_time) {
  IoLoop loop;
  loop.set_output_timeout(500ms);
  const std::string much(64 * 1024 * 1024, 'x');
  Server server(loop, {}, [&](Recorder& r) { r.at_open = [&](port::Connection& self) { self.send(Slice(much)); }; });
  Reader slow(loop, server.at(), false);
  const auto pause = loop.make_timer();
  slow.after_read = [&](port::Connection& self) {
    self.pause_reading(true);
    pause->start(5ms, [&self] { self.pause_reading(false); });
  };
  PH_EXPECT_SOON(loop, server.clients.size() == 1);
  RawClient deaf(server.at());
  PH_EXPECT_SOON(loop, server.clients.size() == 2 && server.clients[1]->closed.has_value());
  EXPECT_EQ(server.clients[1]->closed->code, port::net_errors::stalled);
  EXPECT_EQ(loop.counters().outputs_stalled.get(), 1U);
  EXPECT_LT(slow.received, much.size());
  EXPECT_FALSE(server.clients[0]->closed) << "a peer that reads slowly keeps its connection";
  slow.after_read = nullptr;
  PH_EXPECT_SOON(loop, slow.received == much.size());
}

TEST(Listener, serves_addresses_in_turn_and_no_peer_that_sends_nothing) {
  constexpr uint32_t kCrowd = INADDR_LOOPBACK + 1, kOther = INADDR_LOOPBACK + 2;
  IoLoop loop;
  std::vector<std::string> accepted;
  auto listener = loop.listen({"127.0.0.1", 0}, {.accepts_a_second = 20}, [&](auto&& c) -> port::ConnectionHandler* {
    accepted.push_back(c->peer().address);
    return nullptr;
  });
  ASSERT_TRUE(listener.has_value());
  const port::Endpoint at = (*listener)->local();
  std::vector<std::unique_ptr<RawClient>> clients;
  for (int i = 0; i < 200; ++i) {
    clients.push_back(std::make_unique<RawClient>(at, kCrowd));
    if (i % 2 == 0) clients.back()->send("x");
  }
  PH_EXPECT_SOON(loop, accepted.size() == 3);
  clients.push_back(std::make_unique<RawClient>(at, kOther));
  clients.back()->send("x");
  PH_EXPECT_SOON(loop, !accepted.empty() && accepted.back().starts_with("127.0.0.3:"));
  EXPECT_LE(accepted.size(), 7U) << "100 of the other address wait";
}

TEST(Listener, closes_the_oldest_silent_connection_of_an_address_that_has_too_many) {
  constexpr uint32_t kCrowd = INADDR_LOOPBACK + 1;
  IoLoop loop;
  Server server(loop, {.connections_max = 100});
  RawClient speaks(server.at(), kCrowd);
  speaks.send("x");
  PH_EXPECT_SOON(loop, server.clients.size() == 1 && server.clients[0]->data == "x");
  std::vector<std::unique_ptr<RawClient>> crowd;
  for (size_t i = 0; i < 40; ++i) crowd.push_back(std::make_unique<RawClient>(server.at(), kCrowd));
  PH_EXPECT_SOON(loop, loop.counters().silent_closed.get() == 40 - PeerBudget::silent_max(100));
  loop.run_until([] { return false; }, 1ms);
  EXPECT_FALSE(server.clients[0]->closed);
  EXPECT_TRUE(server.clients[1]->closed) << "the oldest";
  EXPECT_FALSE(server.clients.back()->closed);
  crowd.clear();
  RawClient other(server.at());
  PH_EXPECT_SOON(loop, server.clients.size() == 42);
}

TEST(Listener, refuses_an_address_with_too_many_connections_that_are_not_authenticated) {
  IoLoop loop;
  Server server(loop, {.connections_max = 100});
  std::vector<std::unique_ptr<RawClient>> crowd;
  for (size_t i = 0; i < PeerBudget::opening_max(100); ++i) {
    crowd.push_back(std::make_unique<RawClient>(server.at()));
    crowd.back()->send("x");
    PH_EXPECT_SOON(loop, server.clients.size() == i + 1 && server.clients[i]->data == "x");
  }
  RawClient more(server.at());
  PH_EXPECT_SOON(loop, loop.counters().refused_peer.get() == 1);
  EXPECT_TRUE(server.clients[0]->connection->authenticated("device"));
  RawClient next(server.at());
  PH_EXPECT_SOON(loop, server.clients.size() == PeerBudget::opening_max(100) + 1);
}

}  // namespace
}  // namespace ph::io
