// The tap while the event plane replaces its settings: publishers wait, and lose nothing.
#include "service/events/tap_gate.h"

#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "base/log.h"
#include "store/commit/committer.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

class TapGateTest : public testing::Test {
 protected:
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  std::unique_ptr<spool::SegmentLog> log;
  std::unique_ptr<Tap> tap;
  TapGate gate{loop};
  int accepted = 0, refused = 0;

  void SetUp() override {
    log_configure(LogLevel::off, false);
    log = spool::SegmentLog::open({.name = "r", .directory = "/spool"}, files, store, loop.random()).value();
  }
  /// `topics`: each is one letter.
  void open(const std::string& topics, bool far = false) {
    const Tap::Match match = [topics](std::string_view t, std::vector<size_t>& routes) {
      routes.assign(topics.find(t) == topics.npos ? 0 : 1, 0);
    };
    tap = std::make_unique<Tap>(
        NodeId{},
        std::vector<TapRoute>{
            {.name = "r", .category = "c", .log = log.get(), .full = [] { return false; }, .far = far}},
        match, loop, committer);
    gate.open(*tap, std::make_shared<const Tap::Match>(match));
    loop.run_posted();
  }
  void publish(const std::string& topic, uint8_t qos = 1, size_t bytes = 10) {
    port::Message m;
    m.topic = topic;
    m.qos = qos;
    m.payload = Slice(std::string(bytes, 'x'));
    gate.take(std::move(m), {}, [this](const Result<>& r) { ++(r ? accepted : refused); });
    loop.run_posted();
  }
};

TEST_F(TapGateTest, messages_wait_while_it_is_closed) {
  EXPECT_FALSE(gate.matches("a"));
  open("a");
  publish("a");
  EXPECT_EQ(accepted, 1);
  gate.close();
  publish("a");
  publish("a");
  EXPECT_EQ(accepted, 1);
  EXPECT_TRUE(gate.matches("a")) << "the routed topics stay the same until then";
  open("b");
  EXPECT_EQ(accepted, 3);
  EXPECT_EQ(log->durable_events(), 1U) << "the new settings decide about messages that waited";
  EXPECT_FALSE(gate.matches("a"));
  EXPECT_TRUE(gate.matches("b"));
  EXPECT_EQ(gate.counters().events, 3U);
}

TEST_F(TapGateTest, publishers_that_wait_for_the_end_of_the_path_get_their_answer_from_the_next_tap) {
  open("a", true);
  publish("a");
  publish("a");
  tap->far_reached("r", {0, log->durable_end() - 1});
  EXPECT_EQ(accepted, 1);
  gate.close();
  Tap::FarWaits waits = tap->release_far();
  open("a", true);
  tap->continue_far(std::move(waits));
  EXPECT_EQ(accepted, 1);
  tap->far_reached("r", {0, log->durable_end()});
  EXPECT_EQ(accepted, 2);
  publish("a");
  gate.close();
  waits = tap->release_far();
  open("a", false);  // the route does not ask for far ends any more
  tap->continue_far(std::move(waits));
  EXPECT_EQ(accepted, 3);
}

TEST_F(TapGateTest, only_messages_without_acknowledgement_are_refused_when_too_many_wait) {
  open("a");
  gate.close();
  const size_t bytes = 64 * 1024, room = limits::kTapBytesMax / bytes;
  for (size_t i = 0; i < room + 10; ++i) publish("a", 0, bytes);
  EXPECT_GT(refused, 0);
  const int before = refused;
  publish("a", 1, bytes);
  EXPECT_EQ(refused, before);
  open("a");
  EXPECT_EQ(static_cast<size_t>(accepted + refused), room + 11);
  EXPECT_EQ(gate.counters().shed, static_cast<uint64_t>(refused));
}

TEST_F(TapGateTest, other_threads_ask_for_topics_while_they_change) {
  open("a");
  std::atomic<bool> stop = false;
  std::jthread reader([&] {
    while (!stop) {
      EXPECT_TRUE(gate.matches("a"));
      EXPECT_FALSE(gate.matches("c"));
    }
  });
  for (int i = 0; i < 100; ++i) {
    gate.close();
    open(i % 2 ? "a" : "ab");
  }
  stop = true;
}

}  // namespace
}  // namespace ph::relay
