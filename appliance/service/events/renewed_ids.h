// RenewedIds: other ids for the events that entered this node in a run that was rolled back. A process that resumes
// from a memory snapshot numbers its events a second time, and later nodes and servers would drop them as duplicates
// (docs/event_identity.md). All upstreams share this object, so one of them can notice the rollback for all.
// Usually the hardware clock shows it first (pause_watch.h).
//
// Store: u/renewed, absent until the first rollback.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "codec/event/block.h"
#include "codec/peer/fields.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/pause_watch.h"

namespace ph::relay {

class RenewedIds {
 public:
  static constexpr size_t kRunsMax = 16;  // then the oldest one is forgotten

  /// The events of one run, by their time in milliseconds.
  struct Run {
    uint64_t from = 0;
    uint64_t until = UINT64_MAX;
    uint64_t salt = 0;
    PH_FIELDS(from, until, salt)
  };

  RenewedIds(const NodeId& self, port::Loop& loop, port::KeyedStore& store);
  /// Errors: of reading the store.
  Result<> load();
  /// Renews the ids after each pause of the machine. `sync` makes the writes to the store durable soon.
  void watch(HostClock host_clock, std::function<void()> sync);
  /// Looks for a pause now. Call it before a decision that a repeated id would make wrong.
  void check_pause();

  /// Returns the number of renewals in this run.
  uint64_t serial() const { return serial_; }
  /// Renews the ids of this run. `known` is serial() when the receiver that shows the rollback last resumed: if there
  /// was a renewal since, another receiver has shown the same rollback.
  void renew(uint64_t known);
  /// Changes the ids in a batch of a source.
  void apply(port::Batch& batch) const;
  /// Returns the stream for the ids of a block that a server gets. Unlike apply(), it also changes that of a file.
  StreamId stream_of(const event::Block& block) const;
  bool is_own(const event::Block& block) const { return block.id.origin == self_ && block.hops.empty(); }

 private:
  StreamId renewed(StreamId stream, uint64_t accepted_ms) const;
  void renew_from(uint64_t from_ms);
  void write();

  const NodeId self_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  const uint64_t began_;
  uint64_t serial_ = 0;
  std::vector<Run> runs_;  // latest first
  std::optional<PauseWatch> pauses_;
};

}  // namespace ph::relay
