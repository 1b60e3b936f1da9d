// The table [system] of this machine, for the processes that run beside the node.
#pragma once

#include "core/settings/system.h"

namespace ph::host {

/// Returns [system] of the appliance's configuration; without a valid one, the defaults.
settings::System configured_system();

}  // namespace ph::host
