#include "base/path_memory.h"

#include <gtest/gtest.h>

namespace ph {
namespace {

constexpr PathMemory::End kHangs{.delivered = false, .age = 0s, .silence = 30s};
constexpr Instant kFirstDial = Instant{} + 1000h;

/// Returns the number of attempts until one has the good address and fits the path.
size_t attempts_until_delivery(size_t count, size_t good, uint16_t path_segment) {
  std::vector<std::string> addresses(count);
  for (size_t i = 0; i < count; ++i) addresses[i] = std::to_string(i);
  PathMemory memory;
  size_t attempts = 1;
  for (Instant now = kFirstDial; attempts < 100; ++attempts, now += 30s) {
    const PathMemory::Choice choice = memory.choose(addresses, now).front();
    memory.dialed(true);
    if (choice.index == good && (choice.segment_max == 0 ? 1460 : choice.segment_max) <= path_segment) break;
    memory.ended(choice, kHangs, now);
  }
  return attempts;
}

TEST(PathMemory, finds_the_only_address_and_size_that_work) {
  for (size_t count = 1; count <= 16; ++count)
    for (size_t good = 0; good < count; ++good) {
      EXPECT_EQ(attempts_until_delivery(count, good, 1460), good + 1);
      for (const uint16_t segment : {uint16_t{1360}, uint16_t{536}})
        EXPECT_LE(attempts_until_delivery(count, good, segment), 4 * count) << count << ' ' << good << ' ' << segment;
    }
}

TEST(PathMemory, a_close_changes_only_the_address_and_gives_the_others_a_head_start) {
  PathMemory memory;
  const PathMemory::Choice first = memory.choose({"a", "b"}, kFirstDial).front();
  for (int i = 0; i < 40; ++i) memory.ended(first, {}, kFirstDial);
  const auto next = memory.choose({"a", "b"}, kFirstDial);
  EXPECT_EQ(next[0].address, "b");
  EXPECT_EQ(next[0].segment_max, 0);
  EXPECT_EQ(next[1].delay, PathMemory::kDelayMax);
  memory.delivered(first);
  EXPECT_EQ(memory.choose({"a", "b"}, kFirstDial).front().address, "a");
}

TEST(PathMemory, the_silence_of_an_old_connection_changes_nothing) {
  PathMemory memory;
  memory.ended(memory.choose({"a", "b"}, kFirstDial).front(), {.delivered = true, .age = 5min, .silence = 30s},
               kFirstDial);
  const PathMemory::Choice next = memory.choose({"a", "b"}, kFirstDial).front();
  EXPECT_EQ(next.address, "a");
  EXPECT_EQ(next.segment_max, 0);
}

TEST(PathMemory, connections_that_fall_silent_together_count_once_and_are_forgotten) {
  PathMemory memory;
  const PathMemory::Choice first = memory.choose({"a", "b"}, kFirstDial).front();
  for (int i = 0; i < 4; ++i) memory.ended(first, kHangs, kFirstDial);
  EXPECT_EQ(memory.choose({"a", "b"}, kFirstDial).front().segment_max, 1200);
  const PathMemory::Choice later = memory.choose({"a", "b"}, kFirstDial + PathMemory::kRemembered).front();
  EXPECT_EQ(later.address, "a");
  EXPECT_EQ(later.segment_max, 0);
}

TEST(PathMemory, an_outage_explains_a_silence) {
  PathMemory memory;
  memory.ended(memory.choose({"a"}, kFirstDial).front(), kHangs, kFirstDial);
  memory.dialed(false);
  EXPECT_EQ(memory.choose({"a"}, kFirstDial).front().segment_max, 0);
}

}  // namespace
}  // namespace ph
