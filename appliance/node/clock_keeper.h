// ClockKeeper: continues the node's ElapsedClock over restarts (service/events/docs/lifetimes.md). It stores one
// reading together with the machine's clocks at that moment. The pair stays valid while nothing steps the wall clock,
// so an idle node writes only once in an hour. Owned by Storage. Event plane's loop.
//
// Store key n/clock, all varints: version, id of the clock, its milliseconds, hash of the boot id, monotonic
// milliseconds, Unix milliseconds, 1 if that wall time was trusted. Without a readable record, a new clock begins.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "base/elapsed_clock.h"
#include "base/ids.h"
#include "node/ports.h"
#include "store/commit/committer.h"

namespace ph::node {

class ClockKeeper {
 public:
  /// Errors: of the store.
  static Result<std::unique_ptr<ClockKeeper>> open(const NodeId& node, const Ports& ports,
                                                   commit::Committer& committer);

  const ElapsedClock& clock() const { return *clock_; }
  /// Call it before the last commit of an orderly stop.
  void stop();

 private:
  ClockKeeper(const Ports& ports, commit::Committer& committer);
  MachineTime machine_time() const;
  port::WriteBatch record();
  void save_if_older_than(Duration age);
  void tick();

  port::Loop& loop_;
  commit::Committer& committer_;
  const uint64_t boot_;
  const std::function<bool()> trusted_;
  std::optional<ElapsedClock> clock_;  // set by open()
  std::optional<MachineTime> saved_;   // nullopt: the store does not have the present clock
  Instant next_trust_check_{};
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::node
