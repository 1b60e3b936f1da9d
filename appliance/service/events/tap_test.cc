// Acknowledgements of the tap that wait for the end of the path, before and after a restart.
#include "service/events/tap.h"

#include <gtest/gtest.h>

#include "base/coding.h"
#include "base/log.h"
#include "store/commit/committer.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

class TapTest : public testing::Test {
 protected:
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  std::unique_ptr<spool::SegmentLog> log;
  std::unique_ptr<Tap> tap;
  int answered = 0;

  void SetUp() override {
    log_configure(LogLevel::off, false);
    log = spool::SegmentLog::open({.name = "r", .directory = "/spool"}, files, store, loop.random()).value();
    make_tap(true);
  }
  void make_tap(bool far) {
    tap = std::make_unique<Tap>(
        NodeId{},
        std::vector<TapRoute>{
            {.name = "r", .category = "c", .log = log.get(), .full = [] { return false; }, .far = far}},
        [](std::string_view, std::vector<size_t>& routes) { routes = {0}; }, loop, committer);
  }
  void send(port::MessageRun::Row row, ByteView payload = {}) {
    port::MessageRun run;
    run.add(std::move(row), {.topic = "t", .payload = payload});
    tap->take_run(run, {[this](size_t, size_t, const Result<>& r) { answered += r ? 1 : 0; }});
    loop.run_posted();
  }
  void take(const std::string& far_key) {
    send({.qos = 2,
          .entries = std::make_shared<port::MessageRun::Entries>(port::MessageRun::Entries{.far_key = far_key})});
  }
  std::string waits_for(const std::string& key) { return store.get(key).value().value_or(""); }
  void resume(const std::string& waits_for) {
    tap->resume_far(waits_for, [this] { ++answered; });
    loop.run_posted();
  }
};

TEST_F(TapTest, what_waits_for_a_far_end_waits_on_after_a_restart) {
  take("k/1");
  take("");
  take("k/2");
  EXPECT_EQ(answered, 0);
  ASSERT_NE(waits_for("k/1"), "");
  ASSERT_NE(waits_for("k/2"), "");
  make_tap(true);
  resume(waits_for("k/1"));
  resume(waits_for("k/2"));
  EXPECT_EQ(answered, 0);
  tap->far_reached("r", {0, log->durable_end() - 1});
  EXPECT_EQ(answered, 1);
  tap->far_reached("r", {0, log->durable_end()});
  EXPECT_EQ(answered, 2);
  resume(waits_for("k/2"));
  EXPECT_EQ(answered, 3) << "it was there before it was asked for";
}

TEST_F(TapTest, of_what_nobody_waits_for_only_so_much_is_kept_for_a_disk_that_does_not_take_it) {
  disk.hold();
  const std::string payload(64 * 1024, 'x');
  auto send = [&](uint8_t qos) { TapTest::send({.qos = qos}, payload); };
  make_tap(false);
  for (int i = 0; i < 1000; ++i) send(0);
  const uint64_t shed = tap->counters().shed;
  EXPECT_GT(shed, 400U);
  EXPECT_LT(shed, 600U);
  send(1);
  EXPECT_EQ(tap->counters().shed, shed) << "whose sender waits";
  disk.release();
  loop.run_posted();
  EXPECT_EQ(tap->counters().events, 1001 - shed);
  send(0);
  loop.run_posted();
  EXPECT_EQ(tap->counters().shed, shed);
  EXPECT_EQ(static_cast<uint64_t>(answered), 1002 - shed);
}

/// Topics: n has a local route, f a far one, and x a full one. MQTT 3 cannot repeat one message without the later ones.
TEST_F(TapTest, each_message_of_a_run_gets_the_answer_that_it_would_get_alone) {
  const auto route = [&](const char* name, bool full, bool far) {
    return TapRoute{.name = name, .category = "c", .log = log.get(), .full = [full] { return full; }, .far = far};
  };
  for (int number = 0; number < 2 * 81; ++number) {
    Tap own(
        NodeId{}, {route("n", false, false), route("f", false, true), route("x", true, false)},
        [](std::string_view topic, std::vector<size_t>& routes) { routes = {ByteView("nfx").find(topic)}; }, loop,
        committer);
    port::MessageRun run;
    const auto publisher = std::make_shared<port::Publisher>(port::Publisher{.repeats_all = number % 2 == 1});
    std::string topics, expected;
    for (int rest = number / 2; topics.size() < 4; rest /= 3) {
      topics += "nfx"[rest % 3];
      run.add({.qos = 1, .publisher = publisher}, {.topic = ByteView(&topics.back(), 1)});
      expected += (publisher->repeats_all ? topics.contains('x') : topics.back() == 'x') ? '-' : topics.back();
    }
    SCOPED_TRACE(topics);
    std::string answers = "ffff";  // until their paths end
    const uint64_t before = log->durable_events();
    own.take_run(run, {[&](size_t first, size_t count, const Result<>& stored) {
                   answers.replace(first, count, count, stored ? 'n' : '-');
                 }});
    loop.run_posted();
    EXPECT_EQ(answers, expected);
    own.far_reached("f", {0, log->durable_end()});
    std::ranges::replace(expected, 'f', 'n');
    EXPECT_EQ(answers, expected);
    const auto stored = static_cast<uint64_t>(std::ranges::count(expected, 'n'));
    EXPECT_EQ(std::tuple(log->durable_events() - before, own.counters().events, own.counters().refused),
              std::tuple(stored, stored, 4 - stored));
  }
}

TEST_F(TapTest, nothing_is_waited_for_that_will_not_come) {
  take("k/1");
  const std::string record = waits_for("k/1");
  make_tap(false);  // the route does not ask for far ends any more
  resume(record);
  EXPECT_EQ(answered, 1);
  make_tap(true);
  std::string beyond;  // the log was lost with its disk: it begins anew
  put_varint(beyond, 2);
  put_sized(beyond, "r");
  put_varint(beyond, 1000);
  put_sized(beyond, "gone");
  put_varint(beyond, 1);
  resume(beyond);
  EXPECT_EQ(answered, 2);
  for (size_t n = 0; n < record.size(); ++n) resume(record.substr(0, n));
  EXPECT_EQ(answered, 2 + static_cast<int>(record.size())) << "damaged: PUBREC is not held back for ever";
}

}  // namespace
}  // namespace ph::relay
