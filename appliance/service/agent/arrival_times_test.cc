#include "service/agent/arrival_times.h"

#include <gtest/gtest.h>

namespace ph::agent {
namespace {

WallTime at_second(uint64_t second) {
  return from_unix_ms(static_cast<int64_t>(second) * 1000);
}

TEST(ArrivalTimes, a_backlog_keeps_its_age_while_it_drains) {
  ArrivalTimes times;
  times.note(0, 1000, at_second(1));
  times.note(500, 1000, at_second(60));
  times.note(900, 1010, at_second(120));
  EXPECT_EQ(times.find(999), at_second(1));
  EXPECT_EQ(times.find(1000), at_second(120));
  EXPECT_FALSE(times.find(1010));
}

TEST(ArrivalTimes, merged_times_are_a_little_early_and_never_late) {
  constexpr uint64_t kSeconds = 3600;
  ArrivalTimes times;
  for (uint64_t second = 0; second < kSeconds; ++second) times.note(0, second + 1, at_second(second));
  for (uint64_t position = 0; position < kSeconds; ++position) {
    ASSERT_LE(times.find(position).value(), at_second(position));
    ASSERT_LE(at_second(position) - times.find(position).value(), std::chrono::seconds(kSeconds / 25));
  }
}

}  // namespace
}  // namespace ph::agent
