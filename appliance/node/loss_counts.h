// Reads the counters of a node that stand for lost data, for admin::Incidents. Event plane's loop.
#pragma once

#include <vector>

#include "node/assembly.h"
#include "node/route_watch.h"
#include "service/admin/alarms.h"

namespace ph::node {

/// Appends a report for each counter, also if it is 0: that shows when a counter has begun again. `stopped`: the node
/// stores no further events, so lines in memory are lost.
void add_loss_counts(const Assembly& assembly, const RouteWatch& routes, bool stopped, std::vector<admin::Alarm>& to);

}  // namespace ph::node
