// The part of the HTTP API that lists alarms. A row has this node's names and, for programs that were written for EMQX,
// those of EMQX.
//
//   GET      /api/v5/alarms   active ones; ?activated=false: ended ones; ?history=true: both
//   DELETE   /api/v5/alarms   forgets those that ended
//   POST     /api/v5/alarms/{code}/resolve   ends the alarms of past incidents; ?about= selects one
#pragma once

#include "service/admin/alarms.h"
#include "service/http/router.h"

namespace ph::admin {

class Incidents;

/// Returns a row as the API has it.
std::string to_json(const Alarm& alarm);
/// The topic for an alarm that was raised or is over, as EMQX has it, below $SYS/.
std::string topic_of(const Alarm& alarm, const std::string& node);

/// Requires that `alarms` outlives the router's requests.
void add_alarm_routes(http::Router& router, Alarms& alarms);
/// Requires the same of `incidents`. `changed` updates the list of alarms.
void add_resolve_route(http::Router& router, Incidents& incidents, std::function<void()> changed);

}  // namespace ph::admin
