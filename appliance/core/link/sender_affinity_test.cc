#include <gtest/gtest.h>

#include <array>
#include <string>
#include <vector>

#include "core/link/sender_state.h"
#include "support/sender_script.h"

namespace ph::link {
namespace {

SenderOptions defaults(size_t addresses) {
  SenderOptions options;
  options.receivers = test::SenderScript::receivers(addresses).receivers;
  return options;
}

/// A sender with two ready receivers, and a stream of MQTT messages with one position each.
struct TwoAddresses : test::SenderScript {
  explicit TwoAddresses(uint64_t id = 1) : SenderScript(defaults(2)), stream(id) {
    sender().add_source({}, false);
    sender().start(now());
    ready(0);
    ready(1);
  }
  /// Offers the next message, and returns the batches that leave.
  std::string publish() {
    event::Block block;
    block.kind = event::BlockKind::message;
    block.category = "doors";
    block.topic = "doors/1";
    block.id = {NodeId{}, StreamId{stream}, next, next + 1};
    block.events = 1;
    std::string packed;
    put_varint(packed, 1);
    put_sized(packed, event::encode(block));
    sender().offer(0, {StreamId{stream}, next, next + 1, 1, Slice(std::move(packed))}, now());
    ++next;
    return sent();
  }
  /// Sends the first message, and returns its receiver.
  size_t begin() { return publish() == "r0 [0,1)" ? 0 : 1; }

  uint64_t stream;
  uint64_t next = 0;
};

std::string at_receiver(size_t r, const std::string& range) {
  return "r" + std::to_string(r) + " " + range;
}

TEST(SenderAffinity, senders_spread_over_the_addresses_and_each_keeps_its_own) {
  std::array<int, 2> senders{};
  for (uint64_t stream = 1; stream <= 40; ++stream) {
    TwoAddresses s(stream);
    const size_t own = s.begin();
    ++senders.at(own);
    EXPECT_EQ(s.publish(), at_receiver(own, "[1,2)"));
  }
  EXPECT_GE(senders[0], 8);
  EXPECT_GE(senders[1], 8);
}

TEST(SenderAffinity, a_failover_keeps_the_order_and_is_not_undone) {
  TwoAddresses s;
  const size_t first = s.begin();
  const size_t second = 1 - first;
  s.lose(first);
  EXPECT_EQ(s.publish(), "");
  s.pass(limits::kResumeTimeout);
  EXPECT_EQ(s.sent(), at_receiver(second, "[0,1) ") + at_receiver(second, "[1,2)"));
  s.ack(second, 1, 0, 2);
  s.ready(first);
  EXPECT_EQ(s.publish(), at_receiver(second, "[2,3)"));
}

TEST(SenderAffinity, a_short_pause_moves_nothing_and_a_long_one_does) {
  TwoAddresses s;
  const size_t first = s.begin();
  s.received(first, Hold{StreamId{1}, "full"});
  s.pass(1s);
  EXPECT_EQ(s.sent(), "");
  s.received(first, Release{StreamId{1}});
  EXPECT_EQ(s.sent(), at_receiver(first, "[0,1)"));
  s.ack(first, 1, 0, 1);
  s.received(first, Hold{StreamId{1}, "full"});
  EXPECT_EQ(s.publish(), "");
  s.pass(limits::kResumeTimeout);
  EXPECT_EQ(s.sent(), at_receiver(1 - first, "[1,2)"));
}

/// A sender with default options and ready receivers.
struct Logs : test::SenderScript {
  explicit Logs(size_t addresses, bool far = false) : SenderScript(defaults(addresses)) {
    sender().add_source({}, far);
    sender().start(now());
    for (size_t r = 0; r < addresses; ++r) ready(r);
  }
  /// Offers the next line of stream 1, and returns the batches that leave.
  std::string write() {
    offer(1, next, next + kLine);
    next += kLine;
    return sent();
  }
  size_t begin() { return write() == "r0 [0,10)" ? 0 : 1; }
  /// Offers a batch of a spool with one line of each category.
  void relay(const std::vector<std::string>& categories) {
    std::string packed;
    for (const std::string& category : categories) {
      put_varint(packed, 1);
      put_sized(packed, event::encode({.category = category,
                                       .id = {NodeId{}, StreamId{9}, 0, 2},
                                       .events = 1,
                                       .payload = Slice(std::string("x\n"))}));
    }
    sender().offer(0, {StreamId{1}, next, next + categories.size(), categories.size(), Slice(std::move(packed))},
                   now());
    next += categories.size();
  }
  /// Lets time pass in which this receiver answers.
  void wait(size_t r, Duration time) {
    for (; time > 0s; time -= 1s) {
      pass(1s);
      received(r, Pong{});
    }
  }

  uint64_t next = 0;
};

TEST(SenderAffinity, the_batch_of_a_relay_is_cut_by_category) {
  Logs s(2);
  std::array<std::string, 2> category_at;
  for (int n = 0; n < 20; ++n) {
    s.relay({"c" + std::to_string(n)});
    category_at.at(s.sent().starts_with("r1")) = "c" + std::to_string(n);
  }
  s.relay({category_at[0], category_at[0], category_at[1], category_at[0]});
  EXPECT_EQ(s.sent(), "r0 [20,22) r1 [22,23) r0 [23,24)");
  EXPECT_EQ(s.sender().unacked_events(), 24U);
}

TEST(SenderAffinity, the_files_of_a_log_leave_in_the_order_of_their_offers) {
  for (const size_t addresses : {1, 2}) {
    Logs s(addresses);
    s.durable_at_once = false;
    for (uint64_t file = 1; file <= 20; ++file) {
      s.offer(file, file * 100, file * 100 + 10);
      s.offer(file, file * 100 + 10, file * 100 + 20);
    }
    const size_t r = s.take().contains("will use r1");
    std::string expected;
    for (uint64_t file = 20; file >= 1; --file) s.sender().durable(0, StreamId{file}, r, s.now());
    for (uint64_t at = 100; at <= 2000; at += 100)
      for (const uint64_t first : {at, at + 10})
        expected += " " + at_receiver(r, "[" + std::to_string(first) + "," + std::to_string(first + 10) + ")");
    EXPECT_EQ(s.sent(), expected.substr(1));
  }
}

TEST(SenderAffinity, new_lines_move_at_once_and_unanswered_ones_wait_for_minutes) {
  Logs s(2);
  const size_t own = s.begin(), other = 1 - own;
  s.lose(own);
  for (uint64_t n = 0; n < 3 * kSpanMax; ++n) {
    ASSERT_GT(s.sender().room(0), 0U) << n;
    ASSERT_TRUE(s.write().starts_with(at_receiver(other, ""))) << n;
    s.ack(other, 1, s.next - Logs::kLine, s.next);
  }
  s.wait(other, kLinesTimeout - 1s);
  EXPECT_EQ(s.sent(), "");
  s.wait(other, 2s);
  EXPECT_TRUE(s.take().contains("rerouted unasked 1\nto " + at_receiver(other, "EVENTS stream 1 [0,10)")));
  s.ack(other, 1, 0, 10);
  EXPECT_TRUE(s.take().contains("events " + std::to_string(3 * kSpanMax + 1) + ", duplicates 0"));
}

TEST(SenderAffinity, acknowledged_batches_behind_unanswered_lines_do_not_stop_their_stream) {
  Logs s(2);
  const size_t own = s.begin();
  while (s.next < kSpanMax * Logs::kLine) {
    s.write();
    if (s.next > 20) s.ack(own, 1, s.next - Logs::kLine, s.next);
  }
  s.lose(own);
  s.wait(1 - own, 6s);
  EXPECT_GT(s.sender().room(0), 0U) << "acknowledged batches are joined";
  EXPECT_EQ(s.sent(), "");
}

TEST(SenderAffinity, lines_return_when_the_earlier_ones_are_at_the_end_of_their_path) {
  Logs s(2, true);
  const size_t own = s.begin(), other = 1 - own;
  s.ack(own, 1, 0, 10);
  s.lose(own);
  EXPECT_EQ(s.write(), at_receiver(other, "[10,20)"));
  s.ack(other, 1, 10, 20);
  s.pass(1s);
  s.ready(own);
  EXPECT_EQ(s.write(), "");
  s.pass(2s);
  EXPECT_EQ(s.sent(), at_receiver(other, "[20,30)")) << "that relay has a backlog";
  s.received(own, Ack{StreamId{1}, {}, {{0, 10}}, 0, {}});
  s.received(other, Ack{StreamId{1}, {{20, 30}}, {{10, 30}}, 0, {}});
  EXPECT_EQ(s.write(), at_receiver(own, "[30,40)"));
}

TEST(SenderAffinity, a_relay_with_a_backlog_keeps_its_lines_during_a_reload) {
  Logs s(2, true);
  const size_t own = s.begin();
  s.ack(own, 1, 0, 10);
  s.received(own, Goodbye{"the node is stopping"});
  EXPECT_EQ(s.write(), "");
  s.pass(2s);
  s.ready(own);
  EXPECT_EQ(s.sent(), at_receiver(own, "[10,20)"));
  s.ack(own, 1, 10, 20);
  s.received(own, Goodbye{"the node is stopping"});
  EXPECT_EQ(s.write(), "");
  s.wait(1 - own, limits::kResumeTimeout);
  EXPECT_EQ(s.sent(), at_receiver(1 - own, "[20,30)")) << "it has stopped";
}

TEST(SenderAffinity, lines_do_not_wait_for_a_stopped_receiver_without_a_backlog) {
  Logs s(2, true);
  const size_t own = s.begin();
  s.received(own, Ack{StreamId{1}, {{0, 10}}, {{0, 10}}, 0, {}});
  s.received(own, Goodbye{"the node is stopping"});
  EXPECT_EQ(s.write(), at_receiver(1 - own, "[10,20)"));
}

TEST(SenderAffinity, a_log_continues_after_a_restart_at_the_relay_that_has_its_latest_lines) {
  Logs before(2, true);
  const size_t own = before.begin(), other = 1 - own;
  before.ack(own, 1, 0, 10);
  EXPECT_FALSE(before.sender().take_moved_keys());
  before.lose(own);
  ASSERT_EQ(before.write(), at_receiver(other, "[10,20)"));

  SenderOptions options = defaults(2);
  options.moved_keys = before.sender().take_moved_keys().value_or(MovedKeys());
  test::SenderScript s(options);
  s.sender().add_source({{.stream = StreamId{1}, .settled = 20, .receivers = {"r0", "r1"}, .owned = {}}}, true);
  s.sender().start(s.now());
  for (const size_t r : {own, other}) {
    const Span has = r == own ? Span{0, 10} : Span{10, 20};
    s.connected(r);
    s.received(r, Resumed{{{StreamId{1}, has.last, has.last, {}, {}, {}, {}, has.first, {}, {has}}}});
    s.received(r, Credit{1 << 30});
  }
  s.offer(2, 0, 10);
  s.pass(2s);
  EXPECT_EQ(s.sent(), at_receiver(other, "[0,10)"));
  s.received(own, Ack{StreamId{1}, {}, {{0, 10}}, 0, {}});
  s.received(other, Ack{StreamId{1}, {}, {{10, 20}}, 0, {}});
  s.received(other, Ack{StreamId{2}, {{0, 10}}, {{0, 10}}, 0, {}});
  s.offer(2, 10, 20);
  EXPECT_EQ(s.sent(), at_receiver(own, "[10,20)"));
  EXPECT_EQ(s.sender().take_moved_keys(), MovedKeys());
}

TEST(SenderAffinity, an_outage_of_all_connections_moves_no_lines) {
  Logs s(2);
  const size_t own = s.begin();
  s.ack(own, 1, 0, 10);
  s.lose(0);
  s.lose(1);
  s.pass(20s);
  s.ready(1 - own);
  EXPECT_EQ(s.write(), "");
  s.pass(1s);
  s.ready(own);
  EXPECT_EQ(s.sent(), at_receiver(own, "[10,20)"));
}

}  // namespace
}  // namespace ph::link
