// The agent with an in-memory file system: the time of a line (docs/times.md).

#include <gtest/gtest.h>

#include <algorithm>

#include "service/agent/arrivals.h"
#include "support/agent_bench.h"

namespace ph::agent {
namespace {

struct TimeBench : test::AgentBench {
  explicit TimeBench(settings::AgentMode mode) {
    options.mode = mode;
    options.tail = {.directory = "/data/tail", .descriptors_max = 1000};
    options.routes = {{"all", {{"fra", false}, {"ams", false}}}};
    files.make_directories("/data").value();
    files.make_durable("/data");
  }
  /// Appends a line, and lets time pass in which no target reads.
  void write(Duration pause = 2s) {
    files.clock_ns = Duration(loop.wall_now().time_since_epoch()).count();
    append("x.log", "line\n");
    written.push_back(loop.wall_now());
    notice();
    loop.advance(pause);
  }
  std::vector<WallTime> times(const std::string& target = "all/fra") {
    std::vector<WallTime> out;
    for (const event::Block& block : far(target).blocks) out.insert(out.end(), block.events, block.accepted_at);
    return out;
  }
  size_t stored_pages() {
    size_t count = 0;
    store.scan("a/t/", [&count](ByteView, ByteView) { return ++count > 0; }).value();
    return count;
  }
  std::vector<WallTime> written;
};

class LineTimes : public testing::TestWithParam<settings::AgentMode> {};
INSTANTIATE_TEST_SUITE_P(Agent, LineTimes, testing::Values(settings::AgentMode::spool, settings::AgentMode::tail));

TEST_P(LineTimes, survive_a_crash_and_a_stop_and_are_alike_for_all_targets) {
  for (const char* time_key : {"", "ts"}) {  // with a key, each line is converted
    TimeBench b(GetParam());
    b.options.routes[0].time_key = time_key;
    b.start();
    for (int i = 0; i < 50; ++i) b.write();
    b.restart();
    for (int i = 0; i < 50; ++i) b.write(i < 49 ? 2s : 0s);
    b.stop();
    b.write(60s);
    b.start();
    for (int i = 0; i < 20; ++i, b.loop.advance(1s)) b.puller(0).run();
    EXPECT_EQ(b.times(), b.written);
    b.pass(5s);
    EXPECT_EQ(b.times("all/ams"), b.written);
    EXPECT_EQ(b.stored_pages(), 0U);
  }
}

TEST_P(LineTimes, are_not_stored_while_the_targets_keep_up) {
  TimeBench b(GetParam());
  b.start();
  for (int i = 0; i < 100; ++i) {
    b.write(0s);
    b.pass(200ms);
    ASSERT_EQ(b.stored_pages(), 0U);
  }
  EXPECT_EQ(b.times(), b.written);
}

TEST(LineTimesOfAgent, the_copy_of_a_deleted_file_has_them) {
  TimeBench b(settings::AgentMode::tail);
  b.start();
  for (int i = 0; i < 20; ++i) b.write(i < 19 ? 200ms : 5000ms);
  b.kill();
  b.files.unlink(b.at("x.log")).value();
  b.start();
  b.pass(20s);
  EXPECT_EQ(b.times(), b.written);
}

TEST(LineTimesOfAgent, an_old_file_is_dated_to_the_first_start) {
  TimeBench b(settings::AgentMode::tail);
  b.write(std::chrono::hours(1000));
  const WallTime started = b.loop.wall_now();
  b.start();
  b.pass(5s);
  EXPECT_EQ(b.times(), std::vector{started});
}

TEST(LineTimesOfAgent, a_long_outage_makes_them_coarser) {
  TimeBench b(settings::AgentMode::spool);
  b.options.rescan_interval = std::chrono::hours(1);
  b.options.rotate_age = std::chrono::hours(24);  // the limit is that of one file
  b.options.rotate_size.value = 1U << 30;
  b.start();
  for (size_t i = 0; i < Arrivals::kPartsMax + 100; ++i) b.write();
  EXPECT_LT(b.stored_pages(), Arrivals::kPartsMax * 2 / 3 / ArrivalTimes::kPageParts);
  EXPECT_EQ(b.agent->stats().time_merges, 1u);
  b.restart();
  b.pass(5s);
  const std::vector<WallTime> times = b.times();
  ASSERT_EQ(times.size(), b.written.size());
  for (size_t i = 0; i < times.size(); ++i) ASSERT_TRUE(times[i] <= b.written[i] && b.written[i] - times[i] < 10s) << i;
}

}  // namespace
}  // namespace ph::agent
