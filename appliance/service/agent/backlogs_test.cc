// The agent in an outage during which its producer begins many files.
#include "service/agent/backlogs.h"

#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

class BacklogsTest : public testing::Test {
 protected:
  static constexpr int kFiles = 700;
  static constexpr uint64_t kLine = 8;

  void write(int first, int count) {
    for (int n = first; n < first + count; ++n) b.append("c/f" + std::to_string(n), test::numbered("L", n, 1));
  }
  static std::vector<std::string> expected(int count) { return test::lines_of("c", test::numbered("L", 0, count)); }
  std::vector<std::string> sorted() {
    std::vector<std::string> out = b.far().lines;
    std::ranges::sort(out);
    return out;
  }
  uint64_t unread(size_t target = 0) { return b.puller(target).source.counters().unread_bytes; }

  test::AgentBench b;
};

TEST_F(BacklogsTest, waiting_files_are_counted_but_not_tracked_and_arrive_in_their_order) {
  b.start();
  for (int n = 0; n < kFiles; n += 50) {
    write(n, 50);
    b.notice();
  }
  b.append("c/f699", test::numbered("L", kFiles, 1));
  for (int start = 0; start < 2; ++start) {
    b.pass(1s, false);
    EXPECT_EQ(b.agent->stats().generations, Backlogs::kWindow);
    EXPECT_EQ(unread(), (kFiles + 1) * kLine);
    b.restart();
  }
  b.pass(3s);
  EXPECT_EQ(b.far().lines, expected(kFiles + 1));
  EXPECT_EQ(unread(), 0U);
  EXPECT_EQ(b.agent->stats().dropped_bytes, 0U);
}

TEST_F(BacklogsTest, the_youngest_file_waits_behind_a_long_backlog) {
  write(0, kFiles);
  b.start();
  for (int turn = 0; turn < 8; ++turn) {
    if (b.puller().pull()) b.puller().ack();
    b.loop.advance(2s);
  }
  EXPECT_EQ(std::ranges::count(b.far().lines, expected(kFiles).back()), 0);
  b.restart();
  b.pass(3s);
  EXPECT_EQ(b.far().lines, expected(kFiles));
}

TEST_F(BacklogsTest, a_dead_target_does_not_hold_back_another_one) {
  b.options.routes[0].targets.push_back({"dead", false});
  write(0, kFiles);
  b.start();
  for (int turn = 0; turn < 30; ++turn) {
    b.puller().run();
    b.loop.advance(100ms);
  }
  EXPECT_EQ(sorted(), expected(kFiles));
  EXPECT_EQ(unread(0), 0U);
  EXPECT_EQ(unread(1), kFiles * kLine);
}

TEST_F(BacklogsTest, a_deleted_file_is_counted_and_a_renamed_one_is_delivered) {
  write(0, kFiles);
  b.start();
  b.files.unlink(b.at("c/f699")).value();
  b.files.rename(b.at("c/f300"), b.at("c/other")).value();
  b.pass(3s);
  EXPECT_EQ(sorted(), expected(kFiles - 1));
  EXPECT_EQ(b.puller().source.counters().dropped_bytes, kLine);
}

TEST_F(BacklogsTest, a_file_grows_in_its_place_while_many_wait_for_far_acknowledgements) {
  b.options.routes[0].targets[0].wants_far = true;
  b.options.rotate_age = 1s;
  b.start();
  for (int n = 0; n < 100; ++n) {
    b.append("c.log", test::numbered("L", n, 1));
    b.pass(1500ms);
  }
  EXPECT_EQ(b.far().lines, expected(100));
  EXPECT_EQ(b.left().size(), 65U);
  for (const auto& [stream, has] : b.far().has) b.puller().source.far_advanced(stream, has.size());
  b.pass(90s);
  EXPECT_TRUE(b.left().empty());
}

TEST_F(BacklogsTest, scans_omit_old_waiting_files_until_they_find_a_change_without_a_notification) {
  b.options.mode = settings::AgentMode::tail;
  b.options.rescan_interval = 1s;
  b.refuse_copies();
  write(0, 1100);
  b.start();
  const auto lines_after_scan = [this] {
    b.loop.advance(1s);
    return unread() / kLine;
  };
  write(0, 1);
  EXPECT_EQ(lines_after_scan(), 1100U);
  EXPECT_EQ(lines_after_scan(), 1100U);
  EXPECT_EQ(lines_after_scan(), 1101U) << "the rest has a limit";
  write(1, 1);
  write(1099, 1);
  EXPECT_EQ(lines_after_scan(), 1103U) << "a young file has changed";
  write(2, 1);
  b.watcher->overflow();
  EXPECT_EQ(unread() / kLine, 1104U);
  b.files.unlink(b.at("c/f3")).value();
  b.pass(10s, false);
  EXPECT_EQ(b.agent->stats().dropped_bytes, kLine);
}

TEST_F(BacklogsTest, a_waiting_file_is_synced) {
  b.options.sync = 1s;
  write(0, 300);
  b.start();
  for (int round = 0; round < 8; ++round) b.loop.advance(1s);
  write(300, 1);
  b.pass(2s, false);
  EXPECT_EQ(b.files.inode(b.at("c/f300"))->durable.size(), kLine);
}

TEST_F(BacklogsTest, a_file_that_grows_among_many_tracked_ones_is_synced_in_the_next_round) {
  b.options.sync = 1s;
  for (int n = 0; n < kFiles; ++n) b.append("c" + std::to_string(n % 7) + "/f" + std::to_string(n), "first\n");
  b.start();
  for (int round = 0; round < 15; ++round) b.loop.advance(1s);
  ASSERT_EQ(b.agent->stats().generations, uint64_t{kFiles});
  for (int round = 0; round < 4; ++round) {
    b.append("c0/f0", "more\n");
    b.notice();
    b.loop.advance(1s);
    EXPECT_EQ(b.files.inode(b.at("c0/f0"))->durable, b.files.content(b.at("c0/f0")));
  }
}

}  // namespace
}  // namespace ph::agent
