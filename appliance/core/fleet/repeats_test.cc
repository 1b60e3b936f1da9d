#include "core/fleet/repeats.h"

#include <gtest/gtest.h>

#include "core/fleet/summary.h"

namespace ph::fleet {
namespace {

class RepeatsTest : public testing::Test {
 protected:
  static link::RouteReport route_to(const std::vector<std::string>& receivers, uint64_t events) {
    link::RouteReport out{.route = "all", .events_a_minute = events};
    for (const std::string& name : receivers) out.receivers.push_back({name, "site"});
    return out;
  }
  void sends(const std::string& name, ByteView via, std::vector<link::RouteReport> routes) {
    registry_.reported({.name = name, .site = name, .serial = 1, .routes = std::move(routes)}, via, now_.instant);
  }
  uint64_t total() const { return whole_fleet(registry_, now_).totals.events_a_minute; }

  const Now now_{Instant(1h), from_unix_ms(0)};
  Registry registry_;
};

TEST_F(RepeatsTest, events_count_at_their_origin_behind_two_tiers_of_relays) {
  sends("shop", "hub", {route_to({"east", "west"}, 600)});
  sends("east", "hub", {route_to({"hub"}, 300)});
  sends("west", "hub", {route_to({"hub"}, 300)});
  sends("hub", "", {route_to({"dc"}, 660)});
  EXPECT_EQ(total(), 660U);
  std::map<std::string, uint64_t> rates;
  for (const Group& group : groups(registry_, GroupBy::relay, now_)) rates[group.name] = group.totals.events_a_minute;
  EXPECT_EQ(rates, (std::map<std::string, uint64_t>{{"", 60}, {"hub", 600}}));
}

TEST_F(RepeatsTest, a_second_upstream_and_a_slow_relay_add_nothing) {
  sends("shop", "hub", {route_to({"hub"}, 600), route_to({"kafka:9092"}, 500)});
  sends("hub", "", {route_to({"dc"}, 100)});
  EXPECT_EQ(total(), 600U);
}

}  // namespace
}  // namespace ph::fleet
