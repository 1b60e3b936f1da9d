// SyncSharing: decides whether a batch of the journal may wait for a sync that others share (store/docs/commits.md).
// Owned by the journal.
//
// A publisher on one worker waits for the batches of others, so no batch can tell who waits for it. Instead, a worker
// holds a Hurry while one of its clients must not be held up. No batch waits during that time.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "port/loop.h"
#include "store/commit/committer.h"

namespace ph::broker {

class SyncSharing {
 public:
  using Hurry = std::shared_ptr<void>;

  SyncSharing(port::Loop& loop, commit::Committer& committer) : loop_(loop), committer_(committer) {}
  ~SyncSharing() { state_->alive = false; }
  SyncSharing(const SyncSharing&) = delete;
  SyncSharing& operator=(const SyncSharing&) = delete;

  /// Any thread. Syncs the batches that wait already, and all further ones at once until the result is destroyed.
  [[nodiscard]] Hurry hurry();
  /// Event loop: commits a batch. `done` runs when it is durable, in the order of the calls.
  void commit(port::WriteBatch entries, port::Task done, bool may_share);

 private:
  struct State {
    std::atomic<uint32_t> hurries = 0;
    std::atomic<uint64_t> sharing = 0;  // batches
    bool alive = true;                  // event loop
  };

  port::Loop& loop_;
  commit::Committer& committer_;
  const std::shared_ptr<State> state_ = std::make_shared<State>();
};

/// The Hurry of a worker's waiting tasks. Worker's loop.
///
/// An application sends a thousand commands a second. With a sync for each at both ends of the link, a command costs
/// four times as much as a message. But a door must not wait 100 ms for a shared sync. So a single command is synced at
/// once, and those that follow it closely are synced together, and then reach the gateway together.
class WorkerHurry {
 public:
  static constexpr Duration kSpacing = std::chrono::milliseconds(8);

  WorkerHurry(SyncSharing& sharing, port::Loop& loop) : sharing_(sharing), loop_(loop) {}

  void begin();
  /// Begins kSpacing after the last time, or now if that has passed.
  void begin_spaced();
  void end();

 private:
  SyncSharing& sharing_;
  port::Loop& loop_;
  SyncSharing::Hurry hurry_;
  Instant next_{};
  std::unique_ptr<port::Timer> timer_;  // made on the worker's thread, at its first use
};

}  // namespace ph::broker
