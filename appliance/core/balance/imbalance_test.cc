#include "core/balance/imbalance.h"

#include <gtest/gtest.h>

namespace ph::balance {
namespace {

Reports with_connections(uint64_t a, uint64_t b, uint64_t c) {
  const auto report = [](uint64_t connections) { return Report{.available = true, .load = {connections, 0}}; };
  return {{"a", report(a)}, {"b", report(b)}, {"c", report(c)}};
}

bool raises_alarm(const Reports& reports) {
  ImbalanceWatch watch;
  for (const Duration time : {0min, 10min}) EXPECT_FALSE(watch.observe("a", reports, {}, Instant{} + time));
  return watch.alarm().has_value();
}

TEST(ImbalanceWatch, needs_one_and_a_half_times_the_mean_and_the_minimum) {
  EXPECT_TRUE(raises_alarm(with_connections(3000, 1500, 1500)));
  EXPECT_FALSE(raises_alarm(with_connections(2999, 1500, 1500)));
  EXPECT_TRUE(raises_alarm(with_connections(1000, 0, 0)));
  EXPECT_FALSE(raises_alarm(with_connections(999, 0, 0)));
}

TEST(ImbalanceWatch, ignores_a_node_without_listeners) {
  Reports reports = with_connections(3000, 3000, 0);
  reports.at("c").available = false;
  EXPECT_FALSE(raises_alarm(reports));
}

TEST(ImbalanceWatch, begins_again_after_a_balanced_moment) {
  ImbalanceWatch watch;
  watch.observe("a", with_connections(3000, 0, 0), {}, Instant{});
  watch.observe("a", with_connections(1000, 1000, 1000), {}, Instant{} + 5min);
  for (const Duration time : {6min, 15min}) watch.observe("a", with_connections(3000, 0, 0), {}, Instant{} + time);
  EXPECT_FALSE(watch.alarm());
  watch.observe("a", with_connections(3000, 0, 0), {}, Instant{} + 16min);
  EXPECT_EQ(watch.alarm().value_or(Imbalance{}).mean, 1000U);
}

TEST(ImbalanceWatch, lets_only_the_busiest_node_start_a_rebalance_with_pauses) {
  std::map<std::string, std::vector<int>> starts;
  for (const char* node : {"a", "b"}) {
    ImbalanceWatch watch;
    for (int minute = 0; minute <= 70; ++minute)
      if (watch.observe(node, with_connections(3000, 3000, 0), {.rebalances = true}, Instant{} + minute * 1min))
        starts[node].push_back(minute);
    EXPECT_TRUE(watch.alarm());
  }
  EXPECT_EQ(starts, (decltype(starts){{"a", {10, 40, 70}}}));
}

}  // namespace
}  // namespace ph::balance
