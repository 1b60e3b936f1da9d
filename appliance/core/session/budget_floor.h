// BudgetFloor: keeps the disk budget of sessions from shrinking because other data has filled the disk
// (service/broker/docs/disk_budget.md). Pure. StorageWatch gives it each measurement, and stores its state.
//
// The broker cannot see who has taken space. Some of it is the price of its own queues, such as their replicas, and
// some is taken for good, so the budget has to follow the space. But it follows only while the queues grow, and
// never so far that it would evict messages which were stored in time.
#pragma once

#include <cstdint>
#include <optional>

namespace ph::session {

class BudgetFloor {
 public:
  /// Sizes of the space, which is the stored bytes plus the free ones.
  struct State {
    uint64_t largest = 0;
    uint64_t former = 0;  // for which the stored messages were accepted
  };

  /// `capacity`: the size of the file system. Without a state, the stored messages may have had all of it.
  BudgetFloor(const std::optional<State>& stored, uint64_t capacity);

  /// Call only when all stored bytes are counted.
  void observe(uint64_t stored, uint64_t space);
  /// Returns the least budget.
  uint64_t bytes() const;
  const State& state() const { return state_; }
  /// Returns whether the state has moved so far from an earlier one that it is worth a write.
  bool differs_from(const State& earlier) const;

 private:
  State state_;
  std::optional<uint64_t> mark_;  // stored bytes above it count as growth
};

}  // namespace ph::session
