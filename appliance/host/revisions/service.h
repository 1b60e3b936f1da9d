// Service: the functions of systemd that a change of the configuration uses. node_service.h has them without systemd.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/result.h"
#include "base/time.h"

namespace ph::host {

class Service {
 public:
  virtual ~Service() = default;
  /// Restarts the daemon and returns when it is ready. Error: it did not become ready.
  virtual Result<> restart() = 0;
  /// Sends SIGHUP to the daemon.
  virtual Result<> reload() = 0;
  /// Applies the table [system] (network, firewall, keys). Does nothing outside of the appliance.
  virtual Result<> apply_system() = 0;
  /// Starts a timer that takes back the revision if it is still pending then. The timer does not depend on this process
  /// or the daemon; a reboot ends it.
  virtual Result<> revert_after(uint64_t revision, Duration delay) = 0;
  /// Stops the timer of the revision.
  virtual void cancel_revert(uint64_t revision) = 0;
  /// Returns the last lines that the daemon logged, for a message about a failed start.
  virtual std::string last_log() = 0;
};

/// Returns the unit posthouse.service. `config`: the configuration that the timer's command gets; empty: the default.
std::unique_ptr<Service> systemd_service(std::string config);

}  // namespace ph::host
