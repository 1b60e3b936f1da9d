#include "store/commit/disk_forecast.h"

#include <gtest/gtest.h>

#include <functional>

namespace ph::commit {
namespace {

constexpr uint64_t kDayMinutes = 24 * 60;

/// Returns the first minute with an alarm, within 30 days.
std::optional<uint64_t> first_alarm(const std::function<uint64_t(uint64_t minute)>& available) {
  DiskForecast forecast;
  for (uint64_t minute = 0; minute < 30 * kDayMinutes; ++minute) {
    for (Duration within = 0s; within < 1min; within += 10s)
      forecast.sample(Instant{} + std::chrono::minutes(minute) + within, available(minute));
    if (forecast.time_left()) return minute;
  }
  return std::nullopt;
}

TEST(DiskForecast, warns_a_week_ahead_and_soon_after_a_start) {
  EXPECT_EQ(first_alarm([](uint64_t minute) { return 20 * kDayMinutes - minute; }), 13 * kDayMinutes + 1);
  EXPECT_EQ(first_alarm([](uint64_t minute) { return 2 * kDayMinutes - minute; }), 60U);
  EXPECT_EQ(first_alarm([](uint64_t minute) { return 30 - minute; }), 4U);
}

TEST(DiskForecast, sees_growth_that_comes_once_a_day) {
  EXPECT_EQ(first_alarm([](uint64_t minute) { return 20 - minute / kDayMinutes; }), 14 * kDayMinutes);
}

TEST(DiskForecast, ignores_one_large_file_and_a_queue_that_drains) {
  EXPECT_EQ(first_alarm([](uint64_t minute) { return minute < 9000 ? 1'000'000U : 1000U; }), std::nullopt);
  EXPECT_EQ(first_alarm([](uint64_t minute) { return 1000 - minute % 60; }), std::nullopt);
}

}  // namespace
}  // namespace ph::commit
