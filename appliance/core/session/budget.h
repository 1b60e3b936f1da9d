// Budgets: how much of a node's disk and memory the sessions and messages of one user may occupy.
//
// A user may occupy at most as much as is free in a pool. So one user leaves half of a pool to the others, two users
// leave a third, and no user alone can use a pool up. Space that other programs or services take reduces the budgets
// with it.
//
// Queued messages on disk belong to no user, because one stored message can be in the queues of many. They count for
// the DiskPool as a whole, which tells when sessions have to be evicted (service/broker/docs/disk_budget.md).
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

/// About the size of a queue entry in the store, without its message.
inline constexpr size_t kStoredEntryBytes = 40;

class BudgetPool {
 public:
  explicit BudgetPool(uint64_t size = kUnlimited) : size_(size) {}

  uint64_t used() const { return used_.load(std::memory_order_relaxed); }
  uint64_t free() const {
    const uint64_t all = size();
    return all - std::min(all, used());
  }
  /// Sets the size. Existing charges stay, also above it.
  void set_size(uint64_t bytes) { size_.store(bytes, std::memory_order_relaxed); }
  uint64_t size() const { return size_.load(std::memory_order_relaxed); }
  /// Bytes that have been given back since the start.
  uint64_t released() const { return released_.load(std::memory_order_relaxed); }

 private:
  friend class Budget;
  static constexpr uint64_t kUnlimited = uint64_t{1} << 60;
  std::atomic<uint64_t> size_;
  std::atomic<uint64_t> used_{0};
  std::atomic<uint64_t> released_{0};
};

/// The space of the broker on its disk: the stored bytes, and the free space beyond the reserve. It has no limit until
/// set_free() is called. Only the event loop calls the setters.
class DiskPool : public BudgetPool {
 public:
  /// Sets the free size; later charges reduce it. `garbage`: deleted bytes that the store still occupies, and that
  /// `bytes` does not include. They count for the budget, so that no session is evicted because of them.
  void set_free(uint64_t bytes, uint64_t garbage = 0) {
    set_size(used() + bytes);
    garbage_ = garbage;
    measured_ = true;
  }
  /// Sets the least budget (budget_floor.h).
  void set_floor(uint64_t bytes) { floor_ = bytes; }
  /// Call before charging bytes that were on the disk at the start. They do not reduce the free space.
  void add_found(uint64_t bytes) {
    if (measured_) set_size(size() + bytes);
  }

  /// Returns the stored bytes above which sessions are evicted: three quarters of the space, but at least the floor.
  uint64_t budget() const { return std::max<uint64_t>({(size() + garbage_) / 4 * 3, floor_, kBudgetMin}); }
  uint64_t excess() const {
    const uint64_t stored = used();
    return stored - std::min(stored, budget());
  }

  /// Returns whether publishers should pause, because the disk is nearly full and is about to have room again. Without
  /// the pause, a fast publisher would fill it first, and be refused because of an absent session.
  bool makes_room() const {
    return awaits_compaction_ || free() < pause_below_ || (can_evict_ && free() < used() / 7 && excess() > 0);
  }
  void set_can_evict(bool can) { can_evict_ = can; }
  void set_awaits_compaction(bool awaits) { awaits_compaction_ = awaits; }
  /// Sets the free size below which a compaction is due, although it has not begun yet.
  void set_pause_below(uint64_t bytes) { pause_below_ = bytes; }

 private:
  static constexpr uint64_t kBudgetMin = uint64_t{1} << 20;
  std::atomic<uint64_t> garbage_{0};
  std::atomic<uint64_t> floor_{0};
  std::atomic<uint64_t> pause_below_{0};
  std::atomic<bool> can_evict_{true};
  std::atomic<bool> awaits_compaction_{false};
  bool measured_ = false;
};

/// The part of a pool that one user occupies.
class Budget {
 public:
  explicit Budget(BudgetPool& pool) : pool_(pool) {}

  /// Returns whether `more` bytes fit.
  bool fits(uint64_t more) const {
    const uint64_t free = pool_.free();
    return used() + more <= free - std::min(free, more);
  }
  uint64_t used() const { return used_.load(std::memory_order_relaxed); }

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
  DiskPool disk;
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
  bool fits(uint64_t more) const { return !budget_ || budget_->fits(more); }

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
