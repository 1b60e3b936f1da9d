// The timer of a change that waits for confirmation, on a machine without systemd: a process of its own, so that it
// depends neither on the command that made the change nor on a restart of the node. It ends within a second when its
// revision no longer waits. If it ends with its container or machine, the next start of the node takes the change back.
#pragma once

#include <cstdint>
#include <string>

#include "base/result.h"
#include "base/time.h"

namespace ph::host {

struct RevertTimer {
  std::string config;  // path of posthouse.toml
  uint64_t revision = 0;
  std::chrono::seconds delay{};

  /// Starts `posthouse config revert --after`, and returns when it has detached itself. With `logs`, the process keeps
  /// the standard error of this one.
  Result<> start(bool logs) const;
  /// In that process: detaches it, and waits. Returns true if the revision still waits after the delay.
  Result<bool> wait() const;
};

/// Returns the directory of the revisions of this configuration.
std::string revisions_of(const std::string& config);

/// Returns this program's path, also if a package update has replaced the file meanwhile.
std::string own_program();

}  // namespace ph::host
