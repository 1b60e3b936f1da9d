#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

using test::lines_of;
using test::numbered;

struct TailBench : test::AgentBench {
  explicit TailBench(uint64_t seed = 1) : AgentBench(seed) {
    options.mode = settings::AgentMode::tail;
    options.rescan_interval = 2s;
    options.tail = {.directory = "/data/tail", .descriptors_max = 1000};
    files.make_directories("/data").value();
    files.make_durable("/data");
  }
  /// Appends lines that no target reads, until they are copied.
  void lag(const std::string& text) {
    append("x.log", text);
    pass(5s, false);
  }
  /// The file is deleted while the agent is dead.
  void lose_file() {
    kill();
    files.unlink(at("x.log")).value();
  }
  std::vector<std::string> copies() {
    std::vector<std::string> out;
    for (const std::string& path : files.paths())
      if (path.starts_with("/data/tail/")) out.push_back(path);
    return out;
  }
  uint64_t dropped_bytes(size_t target = 0) { return puller(target).source.counters().dropped_bytes; }
};

TEST(TailCopier, a_healthy_path_copies_nothing) {
  TailBench b;
  b.start();
  for (int i = 0; i < 50; ++i) {
    b.append("x.log", "line\nunfinished ");
    b.pass(300ms);
  }
  b.pass(10s);
  EXPECT_EQ(b.far().lines.size(), 50U);
  EXPECT_EQ(b.agent->tail_stats().tail_copied_bytes, 0U);
}

TEST(TailCopier, a_source_without_reserved_positions_is_not_ready_and_keeps_the_next_ones) {
  TailBench b;
  b.start();
  b.append("x.log", "one\n");
  b.pass(3s);
  port::EventSource& source = b.puller().source;
  EXPECT_TRUE(std::holds_alternative<port::Empty>(source.next(4096)));
  b.lag("two\n");
  const uint64_t readies = b.puller().readies;
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(std::holds_alternative<port::NotReady>(source.next(4096)));
  b.pass(10s, false);  // the window of the target is full
  EXPECT_GT(b.puller().readies, readies);
  ASSERT_TRUE(b.puller().pull());
  b.pass(1s);
  EXPECT_EQ(b.far().lines, lines_of("x", "one\ntwo\n"));
  EXPECT_TRUE(std::holds_alternative<port::Empty>(source.next(4096)));
}

TEST(TailCopier, copies_stay_until_the_far_acknowledgement) {
  TailBench b;
  b.options.routes[0].targets[0].wants_far = true;
  b.start();
  b.append("x.log", "one\n");
  b.pass(200ms);
  b.files.unlink(b.at("x.log")).value();
  b.pass(10s);
  b.restart();
  b.pass(10s);
  EXPECT_EQ(b.copies().size(), 1U);
  b.puller().source.far_advanced(b.far().blocks.at(0).id.stream, 4);
  b.pass(5s);
  EXPECT_TRUE(b.copies().empty());
  EXPECT_EQ(b.agent->stats().generations, 0U);
}

TEST(TailCopier, a_deleted_copy_costs_no_later_line) {
  TailBench b;
  b.start();
  b.lag("one\n");
  b.files.unlink(b.copies().at(0)).value();
  b.lag("two\n");
  b.lose_file();
  b.start();
  b.pass(8s);
  EXPECT_EQ(b.far().lines, lines_of("x", "two\n"));
  EXPECT_EQ(b.dropped_bytes(), 4U);
}

TEST(TailCopier, each_damaged_byte_costs_only_counted_lines) {
  for (size_t at = 0, size = 1; at < size; ++at) {
    for (const bool torn : {false, true}) {
      TailBench b;
      b.start();
      for (const char* line : {"aaa\n", "bbb\n", "ccc\n"}) b.lag(line);
      b.lose_file();
      const std::string path = b.copies().at(0);
      size = b.files.inode(path)->bytes.size();
      torn ? b.files.shrink(path, at) : void(b.files.inode(path)->bytes[at] ^= 0x10);
      b.start();
      b.pass(8s);
      ASSERT_EQ(b.far().lines.size() * 4 + b.dropped_bytes(), 12U) << at;
      ASSERT_GE(b.far().lines.size(), at / (size / 3)) << at;
      ASSERT_TRUE(b.copies().empty()) << at;
    }
  }
}

TEST(TailCopier, a_later_mask_finds_a_secret_in_two_pieces_and_no_mask_runs_twice) {
  TailBench b;
  b.options.line_max = Bytes{16};
  b.options.routes[0].filters = {{.mask = "pin", .replace = "<pin>"}, {.drop = "debug"}};
  b.start();
  b.lag("pin\ndebug\ndebug\n0123456789abcSECRETxyz\n");
  b.lose_file();
  b.options.routes[0].filters.push_back({.mask = "SECRET"});
  b.start();
  b.pass(8s);
  EXPECT_EQ(b.far().lines, lines_of("x", "<pin>\n0123456789abc***\n***xyz\n"));
  EXPECT_EQ(b.puller().source.counters().dropped_filter, 2U);
}

TEST(TailCopier, an_oversize_line_of_a_copy_becomes_a_dead_letter) {
  TailBench b;
  b.options.line_max = Bytes{8};
  b.options.on_oversize = Oversize::dead_letter;
  b.start();
  b.lag("a\n0123456789abcdef\nb\n");
  b.lose_file();
  b.start();
  b.pass(8s);
  EXPECT_EQ(b.far().lines, lines_of("x", "a\nb\n"));
  ASSERT_EQ(b.dead_letters.letters.size(), 1U);
  EXPECT_EQ(event::decode(b.dead_letters.letters[0].block).value().payload.view(), "01234567\n");
}

TEST(TailCopier, the_copy_has_the_lines_that_a_power_cut_takes_from_the_file) {
  TailBench b;
  b.start();
  b.lag(numbered("a", 0, 100));
  b.pass(2s, false);
  b.lag(numbered("b", 0, 100));
  b.kill();
  b.files.shrink(b.at("x.log"), 800);
  b.options.run.boot_id = "boot-2";
  b.start();
  b.append("x.log", "c\n");
  b.pass(8s);
  EXPECT_EQ(b.far().lines, lines_of("x", numbered("a", 0, 100) + numbered("b", 0, 100) + "c\n"));
}

TEST(TailCopier, copies_wait_for_a_target_that_was_removed) {
  TailBench b;
  b.options.routes[0].targets.push_back({"ams"});
  b.start();
  b.lag("one\n");
  b.lose_file();
  b.options.routes[0].targets.pop_back();
  b.start();
  b.pass(10s);
  EXPECT_EQ(b.agent->alarms().at(0).code, "source_orphaned");
  b.options.routes[0].targets.push_back({"ams"});
  b.restart();
  b.pass(10s);
  EXPECT_EQ(b.far("all/ams").lines, lines_of("x", "one\n"));
  EXPECT_TRUE(b.copies().empty());
}

TEST(TailCopier, a_small_disk_never_fills_and_each_line_arrives_or_is_counted) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    TailBench b(seed);
    Random random(seed);
    std::vector<test::MemoryFiles::InodePtr> deleted;
    b.files.capacity = 400'000;
    b.files.other_bytes = [&deleted] {
      uint64_t bytes = 0;
      for (const auto& inode : deleted) bytes += inode->own_handles > 0 ? inode->bytes.size() : 0;
      return bytes;
    };
    b.start();
    int written = 0;
    for (int step = 0; step < 40; ++step) {
      const int count = 1000 + static_cast<int>(random.below(3000));
      ASSERT_GE(b.files.space("/").value().available, 100'000U) << seed;
      b.append("x.log", numbered("L", std::exchange(written, written + count), count));
      b.pass(100ms * static_cast<int>(1 + random.below(50)), false);
      if (random.chance(0.1)) b.puller().pull(4096);
      if (random.chance(0.1)) b.puller().ack();
      deleted.push_back(b.files.inode(b.at("x.log")));
      b.files.unlink(b.at("x.log")).value();
      b.pass(100ms * static_cast<int>(1 + random.below(30)), false);
      if (!random.chance(0.1)) continue;
      b.stop();
      b.start();
    }
    EXPECT_GT(b.dropped_bytes(), 0U) << seed;
    b.pass(30s);
    const std::set<std::string> arrived(b.far().lines.begin(), b.far().lines.end());
    ASSERT_EQ(arrived.size(), b.far().lines.size()) << seed;
    ASSERT_EQ(arrived.size() * 8 + b.dropped_bytes(), written * 8U) << seed;
    ASSERT_GE(arrived.size() * 8, 50'000U) << seed;
    ASSERT_TRUE(b.copies().empty()) << seed;
    ASSERT_EQ(b.agent->stats().generations, 0U) << seed;
  }
}

/// Rotates x.log in one of four ways. Only a file that keeps its bytes may go before they are copied.
void rotate_tailed(TailBench& b, uint64_t way) {
  if (way < 2) b.pass(5s, false);
  if (way == 0) b.append("x.log.1", b.files.inode(b.at("x.log"))->bytes);
  if (way < 2) b.files.shrink(b.at("x.log"), 0);
  if (way == 2) b.files.rename(b.at("x.log"), b.at("x.log.1")).value();
  if (way == 3) b.files.unlink(b.at("x.log")).value();
  b.notice();
  (void)b.files.unlink(b.at("x.log.1"));
  b.pass(1500ms, false);
}

TEST(TailCopier, two_targets_get_each_line_once_through_outages_rotations_and_crashes) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    TailBench b(seed);
    Random random(seed);
    b.options.routes[0].targets.push_back({"ams"});
    if (seed % 2 == 0) b.options.routes[0].filters = {{.mask = "secret"}};
    b.start();
    int written = 0;
    for (int step = 0; step < 30; ++step) {
      const int count = 1 + static_cast<int>(random.next() % (step % 8 == 0 ? 700 : 20));
      b.append("x.log", numbered("secret", std::exchange(written, written + count), count));
      b.notice();
      for (auto& puller : b.pullers) {
        for (uint64_t n = random.next() % 3; n > 0; --n) puller->pull(4096);
        if (random.next() % 2 == 0) puller->ack();
        if (random.next() % 10 == 0) puller->run();
      }
      b.pass(100ms * static_cast<int>(random.next() % 20), false);
      if (random.next() % 3 == 0) rotate_tailed(b, random.next() % 4);
      if (random.next() % 4 != 0) continue;
      random.next() % 2 == 0 ? b.stop() : b.kill();
      b.start();
    }
    b.pass(10s);
    for (size_t target = 0; target < 2; ++target) {
      auto lines = b.far(target == 0 ? "all/fra" : "all/ams").lines;
      std::ranges::sort(lines);
      ASSERT_EQ(lines.size(), static_cast<size_t>(written)) << seed;
      ASSERT_EQ(lines, lines_of("x", numbered(seed % 2 == 0 ? "***" : "secret", 0, written))) << seed;
      ASSERT_EQ(b.puller(target).source.counters().delivered, lines.size()) << seed;
      ASSERT_EQ(b.dropped_bytes(target), 0U) << seed;
    }
    ASSERT_TRUE(b.copies().empty()) << seed;
  }
}

}  // namespace
}  // namespace ph::agent
