// The alarms about the gateways of a registry. Pure.
#pragma once

#include <vector>

#include "core/fleet/summary.h"
#include "service/admin/alarms.h"

namespace ph::fleet {

/// Gateways with an alarm of their own, for each code. One further alarm counts the others.
inline constexpr size_t kAlarmedGatewaysMax = 20;

void add_alarms(const Registry& registry, Now now, std::vector<admin::Alarm>& to);

}  // namespace ph::fleet
