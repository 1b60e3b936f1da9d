#include "service/events/mqtt_target.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>

#include "base/coding.h"
#include "base/log.h"
#include "store/commit/committer.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

/// Returns the batches of a test, and records all calls.
class BatchSource final : public port::EventSource {
 public:
  void add(const std::vector<event::Block>& blocks) {
    port::Batch batch;
    batch.stream = StreamId{1};
    batch.first = position_;
    std::string packed;
    for (const event::Block& b : blocks) {
      const uint64_t span = b.kind == event::BlockKind::lines ? b.payload.size() : 1;
      put_varint(packed, span);
      put_sized(packed, event::encode(b));
      position_ += span;
      batch.events += b.gap ? 0 : b.events;
    }
    batch.last = position_;
    batch.packed = Slice(std::move(packed));
    batches_.push_back(std::move(batch));
    if (ready_) ready_();
  }
  const std::string& route() const override { return name_; }
  const std::string& target() const override { return name_; }
  bool wants_far() const override { return false; }
  std::vector<port::OpenStream> open_streams() override { return {}; }
  port::Pulled next(size_t) override {
    if (batches_.empty()) return port::Empty{};
    port::Batch b = std::move(batches_.front());
    batches_.pop_front();
    return b;
  }
  void on_ready(port::Task ready) override { ready_ = std::move(ready); }
  void will_use(StreamId, const std::string&, port::Task durable) override { durable(); }
  void advanced(StreamId, uint64_t to, uint64_t events, uint64_t) override {
    settled = to;
    delivered += events;
  }
  port::WriteBatch advance_entries(StreamId, uint64_t, uint64_t) override { return {}; }
  bool syncs_before_release() const override { return true; }
  void when_written(StreamId, uint64_t end, port::Task task) override {
    end <= written_ ? task() : unwritten_.push_back(std::move(task));
  }
  void write() {
    written_ = position_;
    for (port::Task& task : std::exchange(unwritten_, {})) task();
  }
  void far_advanced(StreamId, uint64_t to) override { far = to; }
  void rejected(StreamId, uint64_t first, uint64_t last, Slice, const std::string& reason) override {
    rejects.push_back(std::to_string(first) + "-" + std::to_string(last) + " " + reason);
  }
  void expired(StreamId, uint64_t first, uint64_t last) override { expirations.emplace_back(first, last); }
  void rerouted_unasked(uint64_t, port::Task durable) override { durable(); }
  void renew(StreamId) override {}
  void on_closed(std::move_only_function<void(StreamId)>) override {}
  port::TargetCounters counters() const override { return {}; }

  uint64_t settled = 0, far = 0, delivered = 0;
  std::vector<std::string> rejects;
  std::vector<std::pair<uint64_t, uint64_t>> expirations;

 private:
  std::string name_ = "r";
  std::deque<port::Batch> batches_;
  uint64_t position_ = 0;
  uint64_t written_ = 0;
  std::vector<port::Task> unwritten_;
  port::Task ready_;
};

class HeldSink final : public port::MessageSink {
 public:
  struct Asked {
    port::Message message;
    std::move_only_function<void(Result<>)> done;
  };
  void publish(port::Message message, std::move_only_function<void(Result<>)> done) override {
    asked.push_back({std::move(message), std::move(done)});
  }
  bool remembers() const override { return has_sessions; }
  void settle(StreamId, uint64_t, port::WriteBatch, port::Task done, bool) override { done(); }
  std::deque<Asked> asked;
  bool has_sessions = false;
};

class MqttTargetTest : public testing::Test {
 protected:
  test::ManualLoop loop;
  BatchSource source;
  HeldSink sink;
  MqttTarget target{"out/{topic}", source, sink, loop};
  std::vector<std::string> published;  // accepted ones

  void SetUp() override {
    log_configure(LogLevel::off, false);
    target.start();
  }
  static event::Block lines(int from, int to) {
    event::Block b;
    b.category = "c";
    std::string text;
    for (int i = from; i < to; ++i) text += std::to_string(i) + "\n";
    b.events = static_cast<uint64_t>(to - from);
    b.payload = Slice(std::move(text));
    b.id.last = b.payload.size();
    return b;
  }
  event::Block message(const std::string& topic, const std::string& payload, std::optional<uint64_t> expiry = {}) {
    event::Block b;
    b.kind = event::BlockKind::message;
    b.category = "c";
    b.topic = topic;
    b.events = 1;
    b.qos = 2;
    b.id.last = 1;
    b.accepted_at = loop.wall_now();
    if (expiry) b.expiry_seconds_plus_one = *expiry + 1;
    b.payload = Slice(payload);
    return b;
  }
  /// Answers the oldest `n`, and lets the loop run.
  void answer(size_t n, bool accepted = true) {
    for (; n > 0; --n) {
      HeldSink::Asked a = std::move(sink.asked.front());
      sink.asked.pop_front();
      if (accepted) published.push_back(a.message.topic + " " + std::string(a.message.payload.view()));
      a.done(accepted ? Result<>() : fail("broker.busy"));
    }
    loop.run_posted();
  }
};

TEST_F(MqttTargetTest, has_little_outstanding_and_moves_the_cursor_at_the_end) {
  source.add({lines(0, 300), lines(300, 600)});
  loop.run_posted();
  EXPECT_EQ(sink.asked.size(), MqttTarget::kSliceMessages);
  answer(MqttTarget::kSliceMessages - 1);
  EXPECT_EQ(sink.asked.size(), 1U) << "the next ones follow when all of these are answered";
  answer(1);
  EXPECT_EQ(sink.asked.size(), MqttTarget::kSliceMessages);
  answer(MqttTarget::kSliceMessages);
  EXPECT_EQ(source.delivered, 0U);
  EXPECT_EQ(sink.asked.size(), 600 - 2 * MqttTarget::kSliceMessages);
  answer(sink.asked.size());
  EXPECT_EQ(source.delivered, 600U);
  EXPECT_EQ(source.far, source.settled);
  ASSERT_EQ(published.size(), 600U);
  for (size_t i = 0; i < 600; ++i) EXPECT_EQ(published[i], "out/c " + std::to_string(i));
}

TEST_F(MqttTargetTest, what_the_broker_is_too_busy_for_is_offered_again_in_order) {
  source.add({lines(0, 6)});
  loop.run_posted();
  answer(2);
  answer(4, false);
  EXPECT_EQ(source.settled, 0U);
  EXPECT_THAT(sink.asked, IsEmpty());
  loop.advance(kPublishRetry);
  EXPECT_EQ(sink.asked.size(), 4U);
  answer(4);
  EXPECT_THAT(published, ElementsAre("out/c 0", "out/c 1", "out/c 2", "out/c 3", "out/c 4", "out/c 5"));
  EXPECT_EQ(source.delivered, 6U);
}

TEST_F(MqttTargetTest, expired_messages_are_not_delivered_but_told) {
  source.add({message("a", "1"), message("a", "2", 5), message("a", "3", 60)});
  loop.advance(10s);
  ASSERT_EQ(sink.asked.size(), 3U);
  answer(3);
  source.add({message("a", "1"), message("a", "2", 0), message("a", "3", 60)});
  loop.run_posted();
  ASSERT_EQ(sink.asked.size(), 2U);
  EXPECT_EQ(sink.asked[1].message.expiry_seconds_plus_one, 61U);
  answer(2);
  EXPECT_THAT(source.expirations, ElementsAre(std::pair<uint64_t, uint64_t>(4, 5)));
  EXPECT_EQ(source.delivered, 5U);
  EXPECT_EQ(source.settled, 6U);
  source.add({message("a", "only", 0)});
  loop.run_posted();
  EXPECT_EQ(source.settled, 7U) << "nothing to publish stops nothing";
  EXPECT_EQ(source.delivered, 5U);
}

TEST_F(MqttTargetTest, what_can_never_be_published_is_rejected_and_the_rest_goes_on) {
  source.add({message("\xff", "bad"), message(std::string(65'533, 'x'), "long"), message("good", "x")});
  loop.run_posted();
  ASSERT_EQ(sink.asked.size(), 1U);
  answer(1);
  EXPECT_THAT(source.rejects, ElementsAre("0-1 mqtt.bad_topic", "1-2 mqtt.bad_topic"));
  EXPECT_EQ(source.delivered, 1U);
  EXPECT_EQ(source.settled, 3U);
}

/// Subscribers get the properties as they are, and only the broker publishes below $SYS/.
TEST_F(MqttTargetTest, what_a_peer_made_up_is_rejected) {
  MqttTarget bare("{topic}", source, sink, loop);
  bare.start();
  loop.run_posted();
  const std::string user("\x26\0\x01k\0\x01v", 7);
  std::vector<event::Block> blocks = {message("$SYS/broker/version", "x"), message("$SYS", "x"), message("good", "x")};
  blocks.back().properties = user + std::string("\x03\0\x01t", 4);
  for (const std::string& properties : {
           std::string("\x26\xff", 2),                // cut short
           std::string("\x7f", 1),                    // no property
           std::string("\x01\x02", 2),                // payload format out of range
           std::string("\x03\0\x01t\x03\0\x01t", 8),  // twice
           std::string("\x08\0\x01#", 4),             // response topic with a wildcard
           std::string("\x26\0\x01\xff\0\0", 6),      // no UTF-8
           std::string("\x23\0\x01", 3),              // topic alias
           std::string("\x0b\x01", 2),                // subscription identifier
           std::string("\x11\0\0\0\x01", 5),          // of CONNECT
       }) {
    blocks.push_back(message("bad", "x"));
    blocks.back().properties = properties;
  }
  source.add(blocks);
  loop.run_posted();
  ASSERT_EQ(sink.asked.size(), 1U);
  EXPECT_EQ(sink.asked[0].message.properties, blocks[2].properties);
  answer(1);
  ASSERT_EQ(source.rejects.size(), 11U);
  EXPECT_EQ(source.rejects[0], "0-1 mqtt.reserved_topic");
  EXPECT_EQ(source.rejects[1], "1-2 mqtt.reserved_topic");
  for (size_t i = 2; i < source.rejects.size(); ++i)
    EXPECT_THAT(source.rejects[i], testing::EndsWith(" mqtt.bad_properties"));
  EXPECT_EQ(source.delivered, 1U);
}

TEST_F(MqttTargetTest, a_message_inherits_nothing_from_the_one_whose_memory_it_reuses) {
  target.sender_of = [](const event::Block& block, std::string_view, MqttTarget::Sender& out) {
    if (!block.hops.empty()) out = {7, "a sender with a long name", true};
  };
  event::Block full = message("a topic that is rather long", "1", 60);
  full.retain = true;
  full.stamp = {3, 4};
  full.hops = {"site"};
  full.properties = "\x01\x01";
  source.add({full});
  loop.advance(std::chrono::milliseconds(1));
  ASSERT_EQ(sink.asked.size(), 1U);
  EXPECT_EQ(sink.asked.front().message.ungranted_sender, "a sender with a long name");
  EXPECT_TRUE(sink.asked.front().message.provenance);
  answer(1);
  source.add({message("t", "2")});
  loop.advance(std::chrono::milliseconds(1));
  ASSERT_EQ(sink.asked.size(), 1U);
  const port::Message& plain = sink.asked.front().message;
  EXPECT_EQ(plain.topic, "out/t");
  EXPECT_EQ(plain.properties + plain.ungranted_sender, "");
  EXPECT_EQ(plain.expiry_seconds_plus_one + plain.gateway + plain.path, 0U);
  EXPECT_FALSE(plain.retain || plain.stamp || plain.provenance || plain.from_link || plain.keeps_command);
}

/// The source returns its events before their write, and one cursor follows that write.
class MqttTargetOfTail : public MqttTargetTest {
 protected:
  MqttTargetOfTail() {
    sink.has_sessions = true;
    target.committer = &committer;
  }
  void add() {
    source.add({message("t", std::to_string(added))});
    expected.push_back("out/t " + std::to_string(added++));
  }

  test::ManualDisk disk{loop};
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store, nullptr, nullptr};
  uint64_t added = 0;
  std::vector<std::string> expected;
};

TEST_F(MqttTargetOfTail, an_answer_wakes_the_loop_only_if_a_message_waits_for_it) {
  add();
  loop.run_posted();
  ASSERT_EQ(sink.asked.size(), 1U);
  std::exchange(sink.asked, {}).front().done({});
  EXPECT_EQ(loop.run_posted(), 0U);
  add();
  loop.run_posted();
  add();
  loop.run_posted();
  ASSERT_EQ(sink.asked.size(), 1U) << "the third message waits for the answer to the second";
  answer(1);
  answer(1);
  EXPECT_THAT(published, ElementsAre("out/t 1", "out/t 2"));
  source.write();
  EXPECT_EQ(source.far, 3U);
}

TEST_F(MqttTargetOfTail, no_order_of_messages_answers_and_writes_stalls_it) {
  for (int step = 0; step < 5000; ++step) {
    const uint64_t choice = loop.random().below(4);
    if (choice == 0) add();
    if (choice == 1) source.write();
    if (choice > 1 && !sink.asked.empty()) answer(1);
    loop.run_posted();
    ASSERT_LE(source.far, published.size()) << "step " << step;
    ASSERT_TRUE(published.size() == added || !sink.asked.empty()) << "step " << step;
  }
  while (!sink.asked.empty()) answer(1);
  source.write();
  loop.run_posted();
  EXPECT_EQ(published, expected);
  EXPECT_EQ(source.far, added);
  EXPECT_TRUE(target.drained());
}

}  // namespace
}  // namespace ph::relay
