// StoredBytes: charges the disk with the messages in the journal's store, each once, however many queues have it
// (docs/disk_budget.md). Owned by the Journal, which reports each message that it writes or erases.
//
// A start reads no queue, so that its time does not depend on the backlog. The messages from before it are counted
// afterwards, in small steps. Until then the sum is too low, which can only delay an eviction.
//
// Threads: makes_room() may be called from any, the rest on the event loop or before the loops run.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "core/session/budget.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::broker {

class StoredBytes {
 public:
  /// Is added to Message::bytes(): about the key and the head of a record.
  static constexpr uint64_t kRecordBytes = 32;

  /// `erasing`: returns whether the removal of a message is on its way to the store.
  StoredBytes(port::Loop& loop, port::KeyedStore& store, std::function<bool(uint64_t number)> erasing)
      : loop_(loop), store_(store), erasing_(std::move(erasing)), timer_(loop.make_timer()) {}

  /// Begins to count the messages with lower numbers, which are from before the start.
  void count_below(uint64_t number);
  /// Call before the loops run.
  void charge_to(session::UserBudgetPtr budget);

  void add(uint64_t number, size_t bytes);
  /// If `bytes` is 0, reads the size from the store. Returns the size.
  size_t remove(uint64_t number, size_t bytes);
  /// Returns the bytes from before the start that have been counted so far.
  uint64_t found() const { return found_; }
  /// Returns whether all of those are counted.
  bool complete() const { return uncounted_from_ >= uncounted_below_; }
  /// See DiskPool::makes_room().
  bool makes_room() const { return budget_ && budget_->pools->disk.makes_room(); }

  /// Is called when the messages of an ended session no longer count. May be empty.
  std::function<void(uint64_t uid)> on_session_erased;

 private:
  bool counts(uint64_t number) const { return number < uncounted_from_ || number >= uncounted_below_; }
  size_t size_of(ByteView record) const;
  void add_found(uint64_t bytes);
  void count_some();

  port::Loop& loop_;
  port::KeyedStore& store_;
  const std::function<bool(uint64_t)> erasing_;
  std::unique_ptr<port::Timer> timer_;
  session::UserBudgetPtr budget_;  // null before charge_to()
  session::Charge charge_;
  uint64_t found_ = 0;
  uint64_t uncounted_from_ = 0;
  uint64_t uncounted_below_ = 0;
};

}  // namespace ph::broker
