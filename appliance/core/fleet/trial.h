// The trial of a change on a gateway: compares the health of its node with that from before the change. A fault that
// the node had before is no fault of the plan, or no plan could reach a gateway in trouble. Pure.
#pragma once

#include <string>
#include <vector>

#include "codec/peer/fields.h"

namespace ph::fleet {

struct Health {
  struct Target {
    std::string name;  // of an upstream
    std::vector<std::string> addresses;
    std::vector<std::string> routes;  // sorted
    bool connected = false;           // an upstream also connects if it has no events
    bool paused = false;              // by a receiver
    std::string cause;
    PH_FIELDS(name, addresses, routes, connected, paused, cause)
  };
  /// An alarm with the severity error or critical.
  struct Fault {
    std::string code;
    std::string about;
    bool critical = false;
    PH_FIELDS(code, about, critical)
  };
  std::vector<Target> targets;
  std::vector<Fault> alarms;
  PH_FIELDS(targets, alarms)
};

/// Describes a target that has lost its connection, or is new or has a new route without one. Empty: there is none.
std::string broken_target(const Health& before, const Health& now);
/// Describes such a target or a new alarm. Empty: there is none.
std::string new_fault(const Health& before, const Health& now);

}  // namespace ph::fleet
