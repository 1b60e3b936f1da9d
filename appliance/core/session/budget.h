// Budgets: how much of a node's disk and memory the sessions and messages of one user may occupy.
//
// One rule: a user may occupy at most as much as is free in the pool. So one user leaves half of a pool to the others,
// two users leave a third, and no user alone can use a pool up. Space that other programs or services take reduces the
// budgets with it. A message counts once for each session that keeps it, even though the store has it once.
//
// Threads: any. The sums are exact; a decision may miss a change that happens at the same moment.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "base/limits.h"

namespace ph::session {

class BudgetPool {
 public:
  /// `size`: until set_free() is called.
  explicit BudgetPool(uint64_t size = kUnlimited) : size_(size) {}

  uint64_t used() const { return used_.load(std::memory_order_relaxed); }
  uint64_t free() const {
    const uint64_t size = size_.load(std::memory_order_relaxed);
    return size - std::min(size, used());
  }
  /// Sets the size. Existing charges stay, also above it.
  void set_size(uint64_t bytes) { size_.store(bytes, std::memory_order_relaxed); }
  /// Sets the free size; later charges reduce it.
  void set_free(uint64_t bytes) {
    const uint64_t size = used() + bytes;
    size_.store(size, std::memory_order_relaxed);
    if (size > peak()) peak_.store(size, std::memory_order_relaxed);
  }
  /// Returns the largest size that set_free() has set.
  uint64_t peak() const { return peak_.load(std::memory_order_relaxed); }
  /// Bytes that have been given back since the start.
  uint64_t released() const { return released_.load(std::memory_order_relaxed); }

 private:
  friend class Budget;
  static constexpr uint64_t kUnlimited = uint64_t{1} << 60;
  std::atomic<uint64_t> size_;
  std::atomic<uint64_t> peak_{0};
  std::atomic<uint64_t> used_{0};
  std::atomic<uint64_t> released_{0};
};

/// The part of a pool that one user occupies.
class Budget {
 public:
  explicit Budget(BudgetPool& pool) : pool_(pool) {}

  /// Returns whether `more` bytes fit. `times`: how often the free space the user may occupy. `always`: bytes that the
  /// user may occupy in any case.
  bool fits(uint64_t more, uint64_t times = 1, uint64_t always = 0) const {
    const uint64_t free = pool_.free();
    return used() + more <= std::max(always, times * (free - std::min(free, more)));
  }
  uint64_t used() const { return used_.load(std::memory_order_relaxed); }
  const BudgetPool& pool() const { return pool_; }

 private:
  friend class Charge;
  void change(uint64_t from, uint64_t to) {
    used_.fetch_add(to - from, std::memory_order_relaxed);
    pool_.used_.fetch_add(to - from, std::memory_order_relaxed);
    if (to < from) pool_.released_.fetch_add(from - to, std::memory_order_relaxed);
  }
  BudgetPool& pool_;
  std::atomic<uint64_t> used_{0};
};

struct BudgetPools {
  explicit BudgetPools(uint64_t of_memory) : memory(of_memory) {}
  BudgetPool disk;
  BudgetPool memory;
  BudgetPool journal{limits::kJournalSharedBytes};  // messages on their way to the disk
};

struct UserBudget {
  explicit UserBudget(std::shared_ptr<BudgetPools> from)
      : pools(std::move(from)), disk(pools->disk), memory(pools->memory), journal(pools->journal) {}
  const std::shared_ptr<BudgetPools> pools;
  Budget disk;
  Budget memory;
  Budget journal;
};
using UserBudgetPtr = std::shared_ptr<UserBudget>;

/// The bytes that one object has charged to a budget. Moves with the object; the destructor releases them.
class Charge {
 public:
  Charge() = default;
  ~Charge() { set(0); }
  Charge(Charge&& other) noexcept : budget_(std::move(other.budget_)), bytes_(std::exchange(other.bytes_, 0)) {}
  Charge& operator=(Charge&& other) noexcept {
    std::swap(budget_, other.budget_);
    std::swap(bytes_, other.bytes_);
    return *this;
  }

  /// Charges another budget from now on; null: none.
  void move_to(std::shared_ptr<Budget> budget) {
    if (budget == budget_) return;
    const uint64_t bytes = bytes_;
    set(0);
    budget_ = std::move(budget);
    set(bytes);
  }
  void set(uint64_t bytes) {
    if (bytes == bytes_) return;
    if (budget_) budget_->change(bytes_, bytes);
    bytes_ = bytes;
  }
  uint64_t bytes() const { return bytes_; }
  const Budget* budget() const { return budget_.get(); }
  uint64_t pool_peak() const { return budget_ ? budget_->pool().peak() : 0; }
  bool fits(uint64_t more, uint64_t times = 1, uint64_t always = 0) const {
    return !budget_ || budget_->fits(more, times, always);
  }

 private:
  std::shared_ptr<Budget> budget_;
  uint64_t bytes_ = 0;
};

inline std::shared_ptr<Budget> disk_of(const UserBudgetPtr& user) {
  return user ? std::shared_ptr<Budget>(user, &user->disk) : nullptr;
}
inline std::shared_ptr<Budget> memory_of(const UserBudgetPtr& user) {
  return user ? std::shared_ptr<Budget>(user, &user->memory) : nullptr;
}

inline std::shared_ptr<Budget> journal_of(const UserBudgetPtr& user) {
  return user ? std::shared_ptr<Budget>(user, &user->journal) : nullptr;
}

}  // namespace ph::session
