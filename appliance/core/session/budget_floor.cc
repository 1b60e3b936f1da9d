#include "core/session/budget_floor.h"

#include <algorithm>

namespace ph::session {
namespace {

// Bytes of lost space that the budget accepts for each byte of growth. A node can have four replicas of equal queues.
constexpr uint64_t kPace = 4;
constexpr uint64_t kLargestShare = 4;  // the budget is at least this part of the largest space
constexpr uint64_t kWriteShare = 32;   // of the largest space

uint64_t distance(uint64_t a, uint64_t b) {
  return std::max(a, b) - std::min(a, b);
}

}  // namespace

BudgetFloor::BudgetFloor(const std::optional<State>& stored, uint64_t capacity)
    : state_(stored.value_or(State{.former = capacity})) {
  // The data directory may have moved to a smaller disk.
  state_ = {std::min(state_.largest, capacity), std::min(state_.former, capacity)};
}

void BudgetFloor::observe(uint64_t stored, uint64_t space) {
  const uint64_t mark = mark_.value_or(stored);
  uint64_t& former = state_.former;
  // If the queues are above the budget of the present space, that space has shrunk under them.
  if (stored > mark && stored <= space / 4 * 3) former -= std::min(former, kPace * (stored - mark));
  former = std::max(std::min(former, kLargestShare * stored), space);  // the largest space protects shorter queues
  state_.largest = std::max(state_.largest, former);
  // The queues of working subscribers grow and shrink all the time. That is no growth, unless they have halved.
  mark_ = former == space ? stored : std::clamp(mark, stored, 2 * stored);
}

uint64_t BudgetFloor::bytes() const {
  return std::max(state_.former / 4 * 3, state_.largest / kLargestShare);
}

bool BudgetFloor::differs_from(const State& earlier) const {
  return std::max(distance(state_.largest, earlier.largest), distance(state_.former, earlier.former)) >
         state_.largest / kWriteShare;
}

}  // namespace ph::session
