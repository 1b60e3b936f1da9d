#include "core/session/retained_order.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "base/random.h"

namespace ph::session {
namespace {

constexpr uint64_t kHere = 3;

Message published_at(Duration time, Duration clock, uint64_t origin) {
  return {.topic = "door",
          .retain = true,
          .received = Instant() + time,
          .stamp = {kFirstRetainedVersion + static_cast<uint64_t>(clock / 1ms) * kRetainedVersionsPerMs, origin}};
}

bool is_beaten(const Message& loser, const Message& winner) {
  return is_wrongly_beaten(dated_version(loser), dated_version(winner));
}

/// Returns the message as another site has it: there, only its stamp and its content are the same.
Message seen_elsewhere(Message message, Random& random) {
  message.received = Instant() + 500ms * static_cast<int>(random.below(12));
  message.age_exact = random.below(2) == 0;
  message.from_link = random.below(2) == 0;
  message.path = static_cast<uint32_t>(random.below(2));
  return message;
}

TEST(RetainedOrder, is_a_total_order_that_is_the_same_at_each_site) {
  Random random(1);
  std::vector<Message> values;
  for (int clock = 0; clock < 12; ++clock)
    for (const uint64_t origin : {uint64_t{1}, uint64_t{2}, kHere})
      values.push_back(published_at({}, 500ms * clock, origin));
  for (const char* text : {"on", "off", "open"}) {
    values.push_back({.payload = Slice(std::string(text))});
    values.back().stamp = stamp_of(values.back(), kHere);
  }
  const auto wins = [&](const Message& a, const Message& b) {
    return replaces(seen_elsewhere(a, random), seen_elsewhere(b, random), kHere);
  };
  for (const Message& a : values)
    for (const Message& b : values) {
      ASSERT_EQ(wins(a, b) && wins(b, a), &a == &b);
      ASSERT_TRUE(wins(a, b) || wins(b, a));
      for (const Message& c : values) ASSERT_TRUE(!wins(a, b) || !wins(b, c) || wins(a, c));
    }
}

TEST(RetainedOrder, two_sites_do_not_swap_their_values_from_before_the_first_link) {
  const Message here{.payload = Slice(std::string("on"))};
  const Message there{.payload = Slice(std::string("off"))};
  const auto offered = [](Message message, uint64_t origin) {
    message.stamp = stamp_of(message, origin);
    return message;
  };
  EXPECT_NE(replaces(offered(there, 1), here, kHere), replaces(offered(here, kHere), there, 1));
}

TEST(RetainedOrder, a_message_without_a_stamp_wins) {
  EXPECT_TRUE(replaces({.topic = "door"}, published_at(1h, 1h, 1), kHere));
}

TEST(RetainedOrder, a_clearly_younger_loser_is_wrongly_beaten) {
  const Message winner = published_at(10s, 11s, 1);
  EXPECT_TRUE(is_beaten(published_at(13s, 10s, 2), winner));
  EXPECT_FALSE(is_beaten(published_at(11s, 10s, 2), winner));
  EXPECT_FALSE(is_beaten(published_at(5s, 5s, 2), winner));
}

TEST(RetainedOrder, with_a_wrong_clock_a_smaller_difference_of_the_ages_counts) {
  EXPECT_TRUE(is_beaten(published_at(10s + 500ms, 10s, 2), published_at(10s, 5min, 1)));
}

TEST(RetainedOrder, a_loser_of_unknown_age_stays_the_loser) {
  Message stranded = published_at(1h, 1s, 1);
  stranded.age_exact = false;
  EXPECT_FALSE(is_beaten(stranded, published_at(10s, 10s, 2)));
}

TEST(RetainedOrder, a_winner_of_unknown_age_cannot_claim_a_later_time_than_its_least_age) {
  Message stored = published_at(1min, 1h, 1);
  stored.age_exact = false;
  EXPECT_TRUE(is_beaten(published_at(30s, 30s, 2), stored));
  EXPECT_FALSE(is_beaten(published_at(30s, 1h - 20s, 2), stored));
}

}  // namespace
}  // namespace ph::session
