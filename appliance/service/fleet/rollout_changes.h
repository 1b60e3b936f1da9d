// The changes that an operator makes to the rollouts in the tables. Each can be repeated after an error. Errors:
// access.*, table.*. Event plane's loop.
#pragma once

#include <functional>
#include <string>

#include "service/fleet/records.h"

namespace ph::fleet {

inline constexpr size_t kGroupsMax = 1000;

/// Replaces the rollouts of the groups in a result of read_bundle(). The row of a rollout is written after its plans,
/// so an interrupted change releases none of them. `present` returns true for a gateway with a recent contact.
void begin_rollouts(table::TableStore& tables, Bundle bundle, std::function<bool(const std::string& name)> present,
                    table::Done done);

/// Returns true if the rollout of the group has plans with this content, so that these would change nothing.
bool is_signed_again(const table::TableStore& tables, const GroupBundle& group);

/// Fails if the gateway's last plan is missing in the base of the plans with this serial.
Result<> check_base(const table::TableStore& tables, const std::string& name, uint64_t serial, const Base& base);

/// Pauses, resumes or withdraws a rollout. A resumed one tries its failed gateways again. A withdrawn one keeps its
/// serial, and its plans if it was completed.
void set_rollout_state(table::TableStore& tables, const std::string& group, Rollout::State state, table::Done done);

/// Deletes the desired and the reported state of those gateways that are in no group.
void forget_plans(table::TableStore& tables, const std::vector<std::string>& names);

}  // namespace ph::fleet
