#include "service/cluster/clock_offsets.h"

#include <gtest/gtest.h>

namespace ph::cluster {
namespace {

constexpr int64_t kOffsetMargin = ClockOffsets::kMarginMs;

TEST(ClockOffsets, noise_within_the_margin_needs_no_write) {
  ClockOffsets offsets;
  EXPECT_TRUE(offsets.add(1000, -500));
  EXPECT_FALSE(offsets.add(2000, -500 + kOffsetMargin));
  EXPECT_FALSE(offsets.add(3000, -500 - kOffsetMargin));
  EXPECT_EQ(offsets.at(0), -500 + kOffsetMargin);
}

TEST(ClockOffsets, a_fall_applies_to_later_times_and_a_rise_to_all_with_a_lower_offset) {
  ClockOffsets offsets;
  offsets.add(1000, 9000);
  offsets.add(2000, 0);
  EXPECT_EQ(offsets.at(2000), 9000 + kOffsetMargin);
  EXPECT_EQ(offsets.at(2001), kOffsetMargin);
  offsets.add(3000, 4000);
  EXPECT_EQ(offsets.at(2000), 9000 + kOffsetMargin);
  EXPECT_EQ(offsets.at(2001), 4000 + kOffsetMargin);
}

TEST(ClockOffsets, merged_spans_lower_no_offset_and_do_not_spread_a_large_jump) {
  ClockOffsets offsets;
  offsets.add(0, 1'000'000);
  const auto measured = [](uint64_t ms) { return -static_cast<int64_t>(ms); };
  for (uint64_t ms = 1000; ms <= 30'000; ms += 1000) offsets.add(ms, measured(ms));
  EXPECT_EQ(offsets.spans.size(), ClockOffsets::kSpansMax);
  EXPECT_EQ(offsets.at(1000), 1'000'000 + kOffsetMargin);
  EXPECT_EQ(offsets.at(30'001), measured(30'000) + kOffsetMargin);
  for (uint64_t ms = 1000; ms <= 30'000; ms += 1000) {
    EXPECT_GE(offsets.at(ms + 1), measured(ms));
    EXPECT_LT(offsets.at(ms + 1), 0);
  }
}

}  // namespace
}  // namespace ph::cluster
