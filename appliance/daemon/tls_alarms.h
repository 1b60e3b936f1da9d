// The alarms about the authorities that the TLS contexts of a process trust. Event plane's loop.
#pragma once

#include <vector>

#include "daemon/fleet_parts.h"
#include "service/admin/alarms.h"

namespace ph {

/// Appends authority_expires and the alarms about revocations, also on a node without a fleet. Alarms may repeat.
void add_trust_alarms(const FleetParts& parts, std::vector<admin::Alarm>& to);

}  // namespace ph
