// Tells the alarms that wait for an operator's decision from those that end with their cause. The API shows this, and
// the history of alarms continues the first kind across a restart.
#pragma once

#include <string>
#include <string_view>

#include "service/admin/alarm_kinds.h"
#include "service/admin/incident_kinds.h"

namespace ph::admin {

/// Returns true for incidents, and for the alarms of components with their own Incidents::Resolver, whose remedy names
/// the command.
inline bool is_resolvable(std::string_view code) {
  return find_incident_kind(code) != nullptr || remedy_of(code).contains("alarms resolve " + std::string(code));
}

}  // namespace ph::admin
