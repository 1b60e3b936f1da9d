// The table of the alarms that report an incident: a loss or damage in the past, which no later state of the node
// shows. incidents.h keeps them until an operator resolves them. Each code also has a row in alarm_kinds.cc.
#pragma once

#include <cstdint>
#include <string_view>

namespace ph::admin {

/// The event that sets Alarm::count back to 0.
enum class CountedSince : uint8_t {
  reload,  // and each start
  start,
  ever,  // none: the count is on disk
};

struct IncidentKind {
  std::string_view code;
  CountedSince since;
  /// The noun of Alarm::count; Alarm::text continues "3 bytes". Empty: each increase is one incident.
  std::string_view unit;
  bool loss;                // data is lost, or may be, without an operator's decision
  bool reversible = false;  // the count falls when the data is found again
};

/// Returns null if the alarm ends with its cause.
const IncidentKind* find_incident_kind(std::string_view code);

}  // namespace ph::admin
