#include "core/session/budget_floor.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace ph::session {
namespace {

constexpr uint64_t kDisk = 10'000;

class BudgetFloorTest : public testing::Test {
 protected:
  uint64_t space() const { return std::max(stored, kDisk - std::min(kDisk, others + replicas * stored)); }
  bool evicts() {
    floor.observe(stored, space());
    return stored > std::max(space() / 4 * 3, floor.bytes());
  }
  /// Adds messages until they are evicted, refused, or have this size. Returns true for an eviction.
  bool grow(uint64_t to = kDisk) {
    for (; !evicts(); stored += 10)
      if (stored >= std::min(to, space())) return false;
    return true;
  }

  BudgetFloor floor{std::nullopt, kDisk};
  uint64_t stored = 0, others = 0, replicas = 0;
};

TEST_F(BudgetFloorTest, no_backlog_is_evicted_when_others_fill_the_disk_and_leave_a_little) {
  for (uint64_t backlog = 100; backlog <= 7000; backlog += 300)
    for (const int restart : {0, 1, 2}) {
      floor = {std::nullopt, kDisk};
      stored = others = 0;
      ASSERT_FALSE(grow(backlog));
      others = kDisk;
      if (restart > 0) floor = {restart == 1 ? std::optional(floor.state()) : std::nullopt, kDisk};
      ASSERT_FALSE(evicts()) << backlog;
      others = kDisk - stored - std::min<uint64_t>(stored / 2, 400);
      ASSERT_FALSE(grow()) << backlog << " " << restart;
    }
}

TEST_F(BudgetFloorTest, growing_queues_reach_the_budget_of_a_disk_that_others_share) {
  for (const uint64_t taken : {0U, 2000U, 5000U, 6500U}) {
    stored = others = 0;
    ASSERT_FALSE(evicts());
    others = taken;
    ASSERT_TRUE(grow()) << taken;
    EXPECT_LE(stored, space() / 4 * 3 + 10);
  }
}

TEST_F(BudgetFloorTest, replicas_of_the_queues_lower_the_budget_in_each_round) {
  replicas = 1;
  for (int round = 0; round < 5; ++round) {
    ASSERT_TRUE(grow());
    EXPECT_LT(stored, 4400U);
    stored = stored / 4 * 3;
  }
}

TEST_F(BudgetFloorTest, a_smaller_disk_has_a_smaller_budget) {
  ASSERT_FALSE(grow(5000));
  EXPECT_EQ(BudgetFloor(floor.state(), 1000).bytes(), 750U);
}

}  // namespace
}  // namespace ph::session
