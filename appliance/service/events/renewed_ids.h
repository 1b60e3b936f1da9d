// RenewedIds: other ids for the events that entered this node in a run that was rolled back. A process that resumes
// from a memory snapshot numbers its events a second time, and later nodes would drop them as duplicates
// (docs/event_identity.md). All links share this object, so one of them can notice the rollback for all.
//
// Store: u/renewed, absent until the first rollback.
#pragma once

#include <cstdint>
#include <vector>

#include "codec/peer/fields.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"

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

  /// Returns the number of renewals in this run.
  uint64_t serial() const { return serial_; }
  /// Renews the ids of this run. `known` is serial() when the receiver that shows the rollback last resumed: if there
  /// was a renewal since, another receiver has shown the same rollback.
  void renew(uint64_t known);
  /// Changes the ids in a batch of a source.
  void apply(port::Batch& batch) const;

 private:
  StreamId renewed(StreamId stream, uint64_t accepted_ms) const;
  void write();

  const NodeId self_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  const uint64_t began_;
  uint64_t serial_ = 0;
  std::vector<Run> runs_;  // latest first
};

}  // namespace ph::relay
