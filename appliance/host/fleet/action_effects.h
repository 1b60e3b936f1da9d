// The effect of each kind of action on the machine of a gateway. The kind is the only input from the datacenter: each
// command and each path is fixed.
#pragma once

#include <string>

#include "core/fleet/action.h"
#include "host/fleet/planned_config.h"

namespace ph::host {

/// Waits for the end of the action, and returns the text for the operator. After a failure, the error's detail has it.
Result<std::string> perform_action(fleet::ActionKind kind, const PlannedConfig& config);

}  // namespace ph::host
