#include "core/link/channel_delay.h"

#include <gtest/gtest.h>

namespace ph::link {
namespace {

ChannelDelay answered_at_once() {
  ChannelDelay out;
  out.opened(Instant());
  EXPECT_TRUE(out.answered(Instant()));
  return out;
}

CommandHead command_sent_at(Duration time, uint64_t id = 1) {
  return {.id = id, .life_ms = 5000, .sent_ms = static_cast<uint64_t>(time / 1ms) + 1};
}

TEST(ChannelDelay, a_stall_uses_up_the_life_of_the_first_command) {
  ChannelDelay delay = answered_at_once();
  CommandHead late = command_sent_at(10s), punctual = command_sent_at(60s);
  EXPECT_TRUE(delay.subtract(late, Instant(50s)));
  EXPECT_EQ(late.life_ms, 0U);
  EXPECT_EQ(late.age_ms, 39'990U);
  EXPECT_TRUE(delay.subtract(punctual, Instant(60s)));
  EXPECT_EQ(punctual.life_ms, 5000U);
}

TEST(ChannelDelay, a_delay_that_may_be_drift_is_measured_again) {
  CommandHead doubtful = command_sent_at(100h), unrepeatable = command_sent_at(100h, 0);
  EXPECT_FALSE(answered_at_once().subtract(doubtful, Instant(100h + 20s)));
  EXPECT_TRUE(answered_at_once().subtract(unrepeatable, Instant(100h + 20s)));
  EXPECT_EQ(unrepeatable.life_ms, 5000U);
}

TEST(ChannelDelay, a_slow_answer_is_doubted_twice) {
  ChannelDelay delay;
  for (const bool accepted : {false, false, true}) {
    delay.opened(Instant());
    EXPECT_EQ(delay.answered(Instant(3s)), accepted);
  }
}

TEST(ChannelDelay, a_command_without_a_time_keeps_its_life) {
  CommandHead command{.id = 1, .life_ms = 5000};
  EXPECT_TRUE(answered_at_once().subtract(command, Instant(50s)));
  EXPECT_EQ(command.life_ms, 5000U);
}

}  // namespace
}  // namespace ph::link
