#include "io/peer_budget.h"

#include <gtest/gtest.h>

#include <deque>

#include "io/fair_queue.h"

namespace ph::io {
namespace {

/// The budget only compares sockets.
Socket& socket_number(uintptr_t n) {
  return *reinterpret_cast<Socket*>(n * 64);  // NOLINT(performance-no-int-to-ptr): never used
}

TEST(PeerBudget, counts_an_ipv6_network_as_one_peer_and_ipv4_addresses_each) {
  PeerBudget budget;
  std::deque<PeerBudget::Place> places;
  const auto enter = [&](const char* address) {
    return places.emplace_back().enter(budget, socket_number(places.size() + 1), address, 64);
  };
  for (int i = 0; i < 16; ++i) EXPECT_TRUE(enter(("[2001:db8::" + std::to_string(i + 1) + "]:5").c_str()));
  EXPECT_FALSE(enter("[2001:db8::ffff]:5"));
  EXPECT_TRUE(enter("[2001:db8:0:1::1]:5"));
  for (int i = 0; i < 16; ++i) EXPECT_TRUE(enter("10.0.0.1:5"));
  EXPECT_FALSE(enter("10.0.0.1:6"));
  EXPECT_TRUE(enter("10.0.0.2:6"));
  EXPECT_EQ(budget.peers(), 4U);
  places.clear();
  EXPECT_EQ(budget.peers(), 0U);
  EXPECT_EQ(budget.connections(), 0U);
}

TEST(PeerBudget, a_costly_handshake_suspends_its_address_beyond_its_connection) {
  PeerBudget budget;
  const Instant start = Instant() + 1h;
  const auto charge = [&](const char* address, Duration cost) {
    PeerBudget::Place place;
    EXPECT_TRUE(place.enter(budget, socket_number(1), address, 64));
    place.charge_handshake(cost, start);
  };
  const auto suspended = [&](const char* address, Duration after) {
    PeerBudget::Place place;
    return place.enter(budget, socket_number(1), address, 64) && place.suspended(start + after);
  };
  charge("10.0.0.1:5", 2s);
  charge("10.0.0.2:5", PeerBudget::kHandshakeCostMax);
  charge("[2001:db8::1]:5", 1s);
  EXPECT_TRUE(suspended("10.0.0.1:6", 99s));
  EXPECT_FALSE(suspended("10.0.0.1:6", 100s));
  EXPECT_FALSE(suspended("10.0.0.2:6", 0s));
  EXPECT_TRUE(suspended("[2001:db8::2]:6", 49s));
}

TEST(PeerBudget, the_oldest_silent_connection_is_surplus) {
  PeerBudget budget;
  std::deque<PeerBudget::Place> places;
  for (uintptr_t i = 1; i <= 17; ++i) {
    EXPECT_TRUE(places.emplace_back().enter(budget, socket_number(i), "10.0.0.1:5", 1000));
    if (i == 1) places[0].heard();
  }
  EXPECT_EQ(places.back().surplus(128), nullptr) << "16 of them are silent";
  EXPECT_TRUE(places.emplace_back().enter(budget, socket_number(18), "10.0.0.1:5", 1000));
  EXPECT_EQ(places.back().surplus(128), &socket_number(2));
  places[1].leave();
  EXPECT_EQ(places.back().surplus(128), nullptr);
}

TEST(PeerBudget, a_full_listener_has_no_further_place_for_the_peer_that_fills_it) {
  PeerBudget budget;
  std::deque<PeerBudget::Place> places;
  for (uintptr_t i = 1; i <= 6; ++i) {
    places.emplace_back().enter(budget, socket_number(i), "10.0.0.1:5", 1000);
    EXPECT_TRUE(places.back().authenticated("greedy", false));
  }
  places.emplace_back().enter(budget, socket_number(7), "10.0.0.9:5", 1000);
  EXPECT_FALSE(places.back().authenticated("greedy", true)) << "from any address";
  places.emplace_back().enter(budget, socket_number(8), "10.0.0.1:5", 1000);
  EXPECT_TRUE(places.back().authenticated("modest", true));
  EXPECT_TRUE(places.back().authenticated("modest", true));
}

TEST(PeerBudget, unfinished_input_is_bounded_for_a_peer_but_one_frame_always_fits) {
  PeerBudget budget;
  PeerBudget::Place first, second, other;
  first.enter(budget, socket_number(1), "10.0.0.1:5", 100);
  second.enter(budget, socket_number(2), "10.0.0.1:5", 100);
  other.enter(budget, socket_number(3), "10.0.0.2:5", 100);
  EXPECT_TRUE(first.hold_input(PeerBudget::kInputMax + 1));
  EXPECT_FALSE(second.hold_input(100'000));
  EXPECT_TRUE(other.hold_input(100'000));
  EXPECT_TRUE(first.hold_input(0));
  EXPECT_TRUE(second.hold_input(100'001));
  EXPECT_TRUE(first.authenticated("device", false));
  EXPECT_TRUE(first.hold_input(PeerBudget::kInputMax));
  EXPECT_TRUE(second.hold_input(PeerBudget::kInputMax)) << "another peer now";
}

TEST(FairQueue, owners_take_turns_and_each_keeps_its_order) {
  FairQueue<const void*, int> queue;
  const int a = 0, b = 0;
  for (int i = 1; i <= 4; ++i) queue.push(&a, i);
  queue.push(&b, 10);
  std::vector<int> order{queue.pop(), queue.pop()};
  queue.push(&b, 11);
  while (!queue.empty()) order.push_back(queue.pop());
  EXPECT_EQ(order, (std::vector{1, 10, 2, 11, 3, 4}));
}

}  // namespace
}  // namespace ph::io
