#include "host/system/clock.h"

#include <gtest/gtest.h>

namespace ph::host {
namespace {

using namespace std::chrono_literals;

constexpr std::chrono::seconds kBuilt{1'790'000'000}, kToday{1'800'000'000}, kIn2033{2'000'000'000};

TEST(Clock, saves_only_the_uptime_of_a_start_in_the_future) {
  const auto boot = earliest_time("1800000000\nearliest\n", {.now = kIn2033, .built = kBuilt});
  EXPECT_EQ(time_to_save(boot, {.now = kIn2033 + 1h, .built = kBuilt, .uptime = 1h}), kToday + 1h);
  EXPECT_EQ(earliest_time("", {.now = kIn2033, .built = kBuilt}), kBuilt);
}

TEST(Clock, saves_the_time_of_a_server_in_both_directions) {
  for (const auto boot : {kBuilt, kIn2033})
    EXPECT_EQ(time_to_save(boot, {.now = kToday, .synchronized = true}), kToday);
}

TEST(Clock, continues_without_a_battery_after_any_number_of_years) {
  EXPECT_EQ(earliest_time("2000000000\nearliest\n", {.now = kBuilt, .built = kBuilt}), kIn2033);
}

TEST(Clock, uses_the_time_of_an_older_release_only_without_a_battery_and_near_the_build) {
  const ClockReading no_battery{.now = kBuilt + 5min, .built = kBuilt, .uptime = 5min};
  EXPECT_EQ(earliest_time("1800000000\n", no_battery), kToday);
  EXPECT_EQ(earliest_time("1800000000\n", {.now = kToday - 24h, .built = kBuilt}), kBuilt);
  for (const char* text : {"2000000000\n", "1800000000", "x\nearliest\n"})
    EXPECT_EQ(earliest_time(text, no_battery), kBuilt) << text;
}

TEST(Clock, follows_the_hardware_clock_only_forward_and_without_a_time_server) {
  EXPECT_EQ(time_after_pause(kToday + 328s, {.now = kToday}), kToday + 328s);
  EXPECT_FALSE(time_after_pause(kToday + 1s, {.now = kToday}));
  EXPECT_FALSE(time_after_pause(kToday - 1h, {.now = kToday}));
  EXPECT_FALSE(time_after_pause(kToday + 1h, {.now = kToday, .synchronized = true}));
}

}  // namespace
}  // namespace ph::host
