#include "service/broker/recent_input.h"

#include <gtest/gtest.h>

namespace ph::broker {

TEST(RecentInput, has_the_input_of_the_last_ten_seconds) {
  RecentInput input;
  Instant now{};
  for (int i = 0; i < 300; ++i) {
    input.add(10, 1000, now);
    now += 100ms;
    EXPECT_EQ(input.sum(now).messages, std::min(i + 1, 100) * 10u);
  }
  EXPECT_EQ(input.sum(now + 5s).bytes, 50'000u);
  EXPECT_EQ(input.sum(now + 10s).bytes, 0u);
  input.add(1, 2, now + 1h);
  EXPECT_EQ(input.sum(now + 1h).bytes, 2u);
}

}  // namespace ph::broker
