#include "service/admin/incident_kinds.h"

#include <algorithm>
#include <vector>

namespace ph::admin {
namespace {

constexpr bool kDataLost = true, kNoDataLost = false;

/// The incidents that have no count of dropped data.
constexpr IncidentKind kUncountedIncidents[] = {
    {"disk_restored", CountedSince::start, "", kDataLost},
    {"member_given_up", CountedSince::ever, "", kNoDataLost},  // an operator has decided; the audit lists it anyway
    {"mqtt_connect_refused", CountedSince::start, "connection", kNoDataLost},
    {"mqtt_publish_refused", CountedSince::start, "message", kNoDataLost},  // they were not acknowledged
    {"source_lines_missed", CountedSince::reload, "", kDataLost},
    {"store_damaged", CountedSince::start, "", kDataLost},
    {"store_journal_damaged", CountedSince::start, "", kNoDataLost},
    {"store_keys_restored", CountedSince::start, "", kNoDataLost},
    {"store_log_damaged", CountedSince::start, "", kNoDataLost},
    {"stream_renewed", CountedSince::reload, "", kDataLost},
    {"upstream_retention_exceeded", CountedSince::reload, "", kNoDataLost},  // a consumer may have been in time
};

std::vector<IncidentKind> all_incident_kinds() {
  std::vector<IncidentKind> kinds(std::begin(kUncountedIncidents), std::end(kUncountedIncidents));
  for (size_t i = 0; i < kDropReasons; ++i) {
    const auto reason = static_cast<DropReason>(i);
    const DropKind drop = kind_of(reason);
    const bool can_return = reason == DropReason::source_vanished;  // a rotated copy of the file may have the bytes
    if (!drop.alarm.empty()) kinds.push_back({drop.alarm, drop.source.since, drop.unit, kDataLost, can_return});
  }
  return kinds;
}

}  // namespace

const IncidentKind* find_incident_kind(std::string_view code) {
  static const std::vector<IncidentKind> kKinds = all_incident_kinds();
  const auto found = std::ranges::find(kKinds, code, &IncidentKind::code);
  return found == kKinds.end() ? nullptr : &*found;
}

}  // namespace ph::admin
