// PauseWatch: notices that this virtual machine has stood still. One that resumes from a snapshot of its memory looks
// like that, too: its own clocks continue at the moment of the snapshot, but the hypervisor's hardware clock has gone
// on. Event plane's loop.
//
// Outputs need it until `finalize`, because their ids have no hash. Delete it with the rollback to 0.4.0.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "base/time.h"
#include "port/loop.h"

namespace ph::relay {

/// Returns the time of the hypervisor's hardware clock, in whole seconds; nullopt if it cannot be read now.
using HostClock = std::function<std::optional<WallTime>()>;

class PauseWatch {
 public:
  static constexpr Duration kInterval = 1s;
  /// Shorter differences come from the whole seconds of the hardware clock, or from a live migration.
  static constexpr Duration kPauseMin = 3s;

  /// `paused` gets a time of this machine's wall clock from before the pause.
  PauseWatch(port::Loop& loop, HostClock host_clock, std::function<void(WallTime before)> paused);

  /// Compares the clocks now, without waiting for the timer.
  void check();

 private:
  struct Reading {
    WallTime host;
    Instant monotonic;
    WallTime wall;
  };
  void tick();

  port::Loop& loop_;
  const HostClock host_clock_;
  const std::function<void(WallTime)> paused_;
  std::optional<Reading> last_;
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
