// StorageWatch: joins the broker's budgets with the disk. It measures how much of the disk is free for the broker's
// sessions, and has the store give back the space of deleted records. LevelDB does that by itself only when the same
// keys are written again. Event plane's loop.
//
// It keeps the state of the budget's floor in the record "session_space": the version (1 byte), then the largest and
// the former space (varints). A damaged or newer record counts as missing, which evicts no more than a valid one.
#pragma once

#include <functional>
#include <memory>

#include "core/session/budget.h"
#include "core/session/budget_floor.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/broker/stored_bytes.h"
#include "store/commit/committer.h"
#include "store/commit/disk_reserve.h"

namespace ph::node {

class StorageWatch {
 public:
  /// Compacts the records of the store with this prefix, then runs `done` on the loop.
  using Compact = std::function<void(ByteView prefix, port::Task done)>;

  StorageWatch(port::Loop& loop, const commit::DiskReserve& reserve, port::KeyedStore& store,
               commit::Committer& committer, const broker::StoredBytes& stored, session::DiskPool& disk,
               Compact compact);

 private:
  void look();
  uint64_t steady_spare(uint64_t spare, uint64_t garbage);
  void update_floor(uint64_t space);
  void compact();

  port::Loop& loop_;
  const commit::DiskReserve& reserve_;
  commit::Committer& committer_;
  const broker::StoredBytes& stored_;
  session::DiskPool& disk_;
  session::BudgetFloor floor_;
  session::BudgetFloor::State written_ = floor_.state();
  Instant write_at_{};  // not before
  const Compact compact_;
  uint64_t released_ = 0;  // disk_.released() at the begin of the last completed compaction
  bool compacting_ = false;
  /// The largest space of the broker in the present period, and in the one before.
  struct {
    uint64_t present = 0;
    uint64_t before = 0;
    Instant ends_at{};
  } peak_;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::node
