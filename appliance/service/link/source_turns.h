// SourceTurns: decides which source of an upstream is pulled next: by priority, and on a metered link only when its
// batch is due (core/link/docs/flight.md). Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "port/event_source.h"
#include "port/loop.h"

namespace ph::relay {

class SourceTurns {
 public:
  static constexpr uint64_t kFairTurn = 5;              // each such turn ignores the priorities
  static constexpr Duration kBatchTime = 28s;           // an event arrives within 30 s
  static constexpr uint64_t kBatchBytes = 32UL * 1024;  // a longer batch would save nothing, and might fill a spool

  /// `due` runs when sources have become ready.
  SourceTurns(bool metered, port::Loop& loop, std::function<void()> due);
  void add(const port::EventSource& source, uint32_t priority, bool may_batch = true);

  /// The source may have events.
  void wake(size_t source);
  /// The source has no events.
  void drained(size_t source) { sources_[source].state = State::drained; }
  /// The source has events, but cannot return them yet. They do not wait for another batch time when it wakes.
  void not_ready(size_t source) {
    drained(source);
    sources_[source].owes_batch = true;
  }
  /// Ends the batch time of a source. No effect if it was not added.
  void hurry(const port::EventSource& source);
  /// Returns the ready source whose turn it is, of those for which `has_room` is true.
  std::optional<size_t> next(const std::function<bool(size_t source)>& has_room) const;
  /// The source has returned a batch. `contested`: the other sources had room too.
  void served(size_t source, bool contested);

 private:
  enum class State : uint8_t { drained, batching, ready };
  struct Source {
    const port::EventSource* events = nullptr;
    uint32_t priority = 0;
    bool batches = false;
    State state = State::ready;
    bool owes_batch = true;  // its next events do not wait for the batch time
    uint64_t served_at = 0;
  };
  void check_batch();

  const bool metered_;
  port::Loop& loop_;
  const std::function<void()> due_;
  std::vector<Source> sources_;
  uint64_t batches_ = 0;
  uint64_t turns_ = 0;
  std::optional<Instant> batch_due_;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
