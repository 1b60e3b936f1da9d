// ActionRunner: the part of the fleet agent that fetches the open actions of its gateway, runs them, and sends their
// results (core/fleet/docs/requests.md).
//
// The file revisions/actions beside posthouse.toml is a fleet::UsedSerials, and then its CRC-32C. A diagnostic does
// not use it, and so works on a full or read-only disk.
#pragma once

#include <optional>
#include <string>

#include "core/fleet/action.h"
#include "host/fleet/planned_config.h"

namespace ph::host {

class ActionRunner {
 public:
  static constexpr size_t kActionsOfPoll = 16;  // further ones wait for the next poll, so that a plan goes on

  /// The facts about the gateway's newest plan.
  struct PlanFacts {
    uint64_t serial = 0;
    bool on_trial = false;  // the alarms of a restart would count against the plan
  };

  /// Call it if Orders::action is set. After an error, the manager sets it again at the next poll.
  void serve(const PlannedConfig& config, const RequestLine& line, PlanFacts plan);

 private:
  /// Returns false if no action is open.
  Result<bool> serve_next(const PlannedConfig& config, const RequestLine& line, PlanFacts plan);

  std::optional<fleet::ActionReport> unsent_;  // a whole result that the manager has not confirmed
};

}  // namespace ph::host
