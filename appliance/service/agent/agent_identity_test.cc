// The agent with an in-memory file system: tailed logs that are idle, return, or lie on a share (docs/identity.md).

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdlib>

#include "base/compression.h"
#include "support/agent_bench.h"

namespace ph::agent {
namespace {

/// A tree with one log, whose lines must all arrive once.
struct LogBench : test::AgentBench {
  static constexpr const char* kLog = "/logs/app.log";

  explicit LogBench(uint64_t seed = 1) : AgentBench(seed), random(seed) {
    options.dir.clear();
    options.mode = settings::AgentMode::tail;
    options.directories = {{.dir = "/logs", .category = "{base}"}};
    options.tail = {.directory = "/data/tail", .descriptors_max = 1000};
    for (const char* directory : {"/data", "/logs", "/away"}) files.make_directories(directory).value();
    files.append(kLog, "");
    wait(100ms);
  }
  /// Lets the time pass, also for the files.
  void wait(Duration time) {
    agent ? pass(time, target_up) : loop.advance(time);
    files.clock_ns = std::max(files.clock_ns, (to_unix_ms(loop.wall_now()) + 2) * 1'000'000);
  }
  std::string next_lines(int count) {
    return test::numbered("line of the log ", std::exchange(written, written + count), count);
  }
  void write(int count) { files.append(kLog, next_lines(count)); }
  void move(const std::string& from, const std::string& to) { files.rename(from, to).value(); }
  void compress(const std::string& from, const std::string& to) {
    files.append(to + ".gz", gzip(files.content(from)));
    files.unlink(from).value();
  }
  /// Moves all files of a directory, as a mount does.
  void move_all(const std::string& from, const std::string& to) {
    const auto entries = files.list(from).value();
    for (const auto& entry : entries) move(from + "/" + entry.name, to + "/" + entry.name);
  }
  void replace_by_longer_copy(int count) {
    files.append("/logs/.app.log.Xy12Ab", files.content(kLog) + next_lines(count));
    move("/logs/.app.log.Xy12Ab", kLog);
  }
  /// The file seems to have its earlier size and time for a while.
  void report_stale_size(uint64_t size, Duration time) {
    const auto inode = files.inode(kLog);
    const std::string bytes = inode->bytes;
    const int64_t modified = inode->modified_ns;
    files.shrink(kLog, size);
    inode->modified_ns = modified - 1;
    wait(time);
    files.append(kLog, bytes.substr(size));
    inode->modified_ns = modified;
  }
  void write_zeros_first(int count, int behind) {
    const auto inode = files.inode(kLog);
    const size_t at = inode->bytes.size();
    const std::string text = next_lines(count);
    files.append(kLog, std::string(text.size(), '\0') + next_lines(behind));
    wait(1s);
    inode->bytes.replace(at, text.size(), text);
    files.append(kLog, "");
  }
  ::testing::AssertionResult arrived_once() {
    std::vector<std::string> lines = far().lines;
    std::ranges::sort(lines);
    const uint64_t dropped = puller().source.counters().dropped_bytes;
    if (lines == test::lines_of("app", test::numbered("line of the log ", 0, written)) && dropped == 0 &&
        agent->alarms().empty())
      return ::testing::AssertionSuccess();
    const auto twice = std::ranges::adjacent_find(lines);
    return ::testing::AssertionFailure() << (twice == lines.end() ? "" : "twice: " + *twice + ", ") << lines.size()
                                         << " of " << written << " lines, " << dropped << " bytes dropped, "
                                         << agent->alarms().size() << " alarms";
  }

  Random random;
  int written = 0;
  bool target_up = true;
};

TEST(AgentIdentity, an_idle_file_is_closed_after_a_minute_and_opened_at_its_next_change) {
  LogBench b;
  b.start();
  b.write(10);
  b.wait(50s);
  EXPECT_EQ(b.files.open_handles(), 1);
  b.wait(11s);
  EXPECT_EQ(b.files.open_handles(), 0);
  b.write(10);
  b.notice();
  b.move(b.kLog, "/logs/app.log.1");
  b.files.unlink("/logs/app.log.1").value();
  b.wait(5s);
  EXPECT_TRUE(b.arrived_once());
}

TEST(AgentIdentity, a_file_stays_open_while_lines_wait_or_a_writer_has_it) {
  for (const int reason : {0, 1, 2}) {
    LogBench b;
    b.start();
    b.files.append(b.kLog, reason == 0 ? "no newline" : "line\n");
    b.target_up = reason != 1;
    if (reason == 2) b.files.hold(b.kLog);
    b.wait(90s);
    EXPECT_EQ(b.agent->stats().descriptors, 1U) << reason;
  }
}

TEST(AgentIdentity, lines_of_an_idle_file_that_is_compressed_at_once_come_from_the_archive) {
  LogBench b;
  b.start();
  b.write(10);
  b.wait(70s);
  b.write(10);
  b.compress(b.kLog, "/logs/app-2027-01-02.log");
  b.write(10);
  b.wait(5s);
  EXPECT_TRUE(b.arrived_once());
}

TEST(AgentIdentity, a_clock_that_is_set_back_neither_repeats_an_archive_nor_hides_one) {
  for (const bool in_stop : {false, true}) {
    LogBench b;
    const auto rotate = [&b](int day) {
      b.compress(b.kLog, fmt::format("/logs/app.log-202701{:02}", day));
      b.write(200);
      b.wait(2s);
    };
    const auto set_back = [&b] {
      b.loop.set_wall(b.loop.wall_now() - 3h);
      b.files.clock_ns = 0;
      b.wait(1s);
    };
    b.start();
    b.write(200);
    b.wait(2s);
    rotate(1);
    b.wait(30s);
    if (!in_stop) {
      set_back();
      b.move(b.kLog, "/logs/app.log.1");
      b.write(200);
      b.wait(30s);
    }
    b.stop();
    if (in_stop) set_back();
    for (const int day : {2, 3, 4}) rotate(day);
    for (const char* start : {"first", "second"}) {
      b.start();
      b.wait(30s);
      EXPECT_TRUE(b.arrived_once()) << start << " start, set back in the stop: " << in_stop;
      b.stop();
    }
  }
}

/// The agent restarts while a compressor has written only the first bytes of a rotation that the agent has never seen.
struct UnfinishedArchiveBench : LogBench {
  static constexpr const char* kArchive = "/logs/app.log.1.gz";

  UnfinishedArchiveBench(size_t size, bool killed) {
    start();
    write(10);
    wait(2s);
    stop();
    wait(2s);
    compress(kLog, "/logs/app.log.2");
    const std::string packed = gzip(next_lines(500));
    files.append(kArchive, packed.substr(0, size));
    rest = packed.substr(size);
    write(10);
    wait(100ms);
    start();
    wait(3s);
    killed ? kill() : stop();
    wait(100ms);
  }
  std::string rest;
};

TEST(AgentIdentity, an_unseen_archive_that_is_unfinished_at_a_restart_arrives) {
  for (const size_t size : {0, 150})
    for (const bool killed : {false, true})
      for (const std::string_view finished : {"in the stop", "and renamed in the stop", "after the start"}) {
        UnfinishedArchiveBench b(size, killed);
        if (finished == "after the start") {
          b.start();
          b.wait(3500ms);
        }
        b.files.append(b.kArchive, b.rest);
        if (finished == "and renamed in the stop") {
          b.move("/logs/app.log.2.gz", "/logs/app.log.3.gz");
          b.move(b.kArchive, "/logs/app.log.2.gz");
        }
        if (!b.agent) b.start();
        b.wait(30s);
        EXPECT_TRUE(b.arrived_once()) << size << " bytes, killed " << killed << ", finished " << finished;
        b.stop();
        b.start();
        b.wait(30s);
        EXPECT_TRUE(b.arrived_once()) << "after one more restart";
      }
}

TEST(AgentIdentity, an_unseen_archive_that_stays_unfinished_or_vanishes_after_a_restart_raises_an_alarm) {
  for (const bool deleted : {false, true}) {
    UnfinishedArchiveBench b(0, false);
    if (deleted) b.files.unlink(b.kArchive).value();
    b.start();
    b.wait(30s);
    const auto alarms = b.agent->alarms();
    ASSERT_EQ(alarms.size(), 1U) << deleted;
    EXPECT_EQ(alarms[0].code, "source_lines_missed");
    EXPECT_EQ(alarms[0].count, 1U);
  }
}

TEST(AgentIdentity, a_stale_size_repeats_no_line) {
  for (const uint64_t size : {0, 30, 1000, 8000}) {
    LogBench b;
    b.start();
    b.write(500);
    b.wait(2s);
    b.report_stale_size(size, size > 30 ? 40s : 2s);
    b.write(30);
    b.wait(5s);
    EXPECT_TRUE(b.arrived_once()) << size;
  }
}

TEST(AgentIdentity, zeros_that_stay_are_delivered_and_those_at_the_end_wait) {
  LogBench b;
  b.start();
  const std::string zeros(100, '\0');
  b.files.append(b.kLog, "a\n" + zeros + "b\n" + zeros + "c\n" + zeros);
  b.wait(1s);
  EXPECT_EQ(b.far().lines, test::lines_of("app", "a\n"));
  b.wait(6s);
  EXPECT_EQ(b.far().lines, test::lines_of("app", "a\n" + zeros + "b\n" + zeros + "c\n"));
  b.files.inode(b.kLog)->bytes.replace(206, 6, "later\n");
  b.files.append(b.kLog, "");
  b.wait(1s);
  EXPECT_EQ(b.far().lines.back(), "app|later");
  EXPECT_EQ(b.far().lines.size(), 4U);
}

TEST(AgentIdentity, a_new_file_with_the_beginning_of_a_present_one_is_distinct) {
  LogBench b;
  b.start();
  b.write(300);
  b.wait(1s);
  b.files.append("/logs/app-2.log", b.files.content(b.kLog) + "more\n");
  b.wait(1s);
  EXPECT_EQ(b.far().lines.size(), 601U);
}

TEST(AgentIdentity, a_short_file_with_the_content_of_a_deleted_one_is_delivered_at_once) {
  LogBench b;
  b.start();
  for (size_t run = 1; run <= 3; ++run) {
    b.files.unlink(b.kLog).value();
    b.files.append(b.kLog, "backup done\n");
    b.wait(300ms);
    EXPECT_EQ(b.far().lines.size(), run);
  }
}

TEST(AgentIdentity, unread_lines_of_a_file_that_returns_are_not_lost) {
  LogBench b;
  b.refuse_copies();
  b.start();
  b.write(10);
  b.wait(2s);
  b.target_up = false;
  b.write(10);
  b.wait(5s);
  b.stop();
  b.move_all("/logs", "/away");
  b.target_up = true;
  b.start();
  b.wait(8s);
  b.move_all("/away", "/logs");
  b.wait(2s);
  EXPECT_TRUE(b.arrived_once());
}

std::string rotation_name(uint64_t scheme, int n) {
  switch (scheme) {
    case 0:
      return fmt::format("/logs/app.log-202701{:02}", n + 1);
    case 1:
      return fmt::format("/logs/app.log.2027-01-02.{}", n);
    case 2:
      return fmt::format("/logs/app-2027-01-02-{}.log", n);
    case 3:
      return fmt::format("/logs/app.2027-01-{:02}.0.log", n + 1);
    default:
      return fmt::format("/logs/app-2027-01-02T15-04-{:02}.000.log", n);
  }
}

void rotate_log(LogBench& b, const std::string& name, bool copies) {
  copies ? b.files.append(name, b.files.content(b.kLog)) : b.move(b.kLog, name);
  copies ? b.files.shrink(b.kLog, 0) : b.files.append(b.kLog, "");
  if (b.random.chance(0.5)) b.wait(300ms);
  if (b.random.chance(0.7)) b.compress(name, name);
}

/// The volume is missing at the start, and may return with another device number.
void start_before_mount(LogBench& b) {
  b.move_all("/logs", "/away");
  b.files.device += b.random.below(2);
  b.start();
  b.wait(8s);
  b.move_all("/away", "/logs");
}

TEST(AgentIdentity, each_line_arrives_once_through_rotation_schemes_stops_and_odd_disks) {
  const char* const seeds = std::getenv("PH_SIM_SEEDS");
  for (uint64_t seed = 1; seed <= (seeds ? std::stoull(seeds) : 200); ++seed) {
    LogBench b(seed);
    const uint64_t scheme = b.random.below(5);
    const bool copies = scheme == 0 && b.random.chance(0.5);
    std::string steps;
    b.write(60);
    b.start();
    b.wait(2s);
    for (int step = 0; step < 20; ++step) {
      b.write(50 + static_cast<int>(b.random.below(200)));
      b.wait(100ms * static_cast<int>(1 + b.random.below(15)));
      const uint64_t action = b.random.below(9);
      steps += fmt::format("{}{} at {}, ", action, b.agent ? "" : " stopped", b.written);
      if (action < 3) rotate_log(b, rotation_name(scheme, step), copies);
      if (action == 3) b.replace_by_longer_copy(10);
      if (action == 4 && b.agent) b.report_stale_size(100 + b.random.below(1000), 2s);
      if (action == 5) b.write_zeros_first(20, static_cast<int>(b.random.below(3)));
      if (action == 6) b.target_up = !b.target_up;
      if (action > 6 && b.agent) {
        b.wait(5s);  // a crash within seconds of a change may repeat or lose lines, as docs/agent.md says
        b.random.chance(0.5) ? b.stop() : b.kill();
      } else if (action > 6) {
        b.random.chance(0.5) ? b.start() : start_before_mount(b);
      }
      b.wait(100ms * static_cast<int>(1 + b.random.below(30)));
    }
    if (!b.agent) b.start();
    b.target_up = true;
    b.wait(40s);
    EXPECT_TRUE(b.arrived_once()) << "seed " << seed << ", scheme " << scheme << (copies ? " by copies: " : ": ")
                                  << steps;
  }
}

}  // namespace
}  // namespace ph::agent
