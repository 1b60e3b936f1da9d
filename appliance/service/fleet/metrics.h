// The metrics of a registry. Pure.
#pragma once

#include <string>

#include "base/metrics.h"
#include "core/fleet/summary.h"

namespace ph::fleet {

/// The numbers of the status document.
struct FleetNumbers {
  uint64_t online = 0;
  uint64_t away = 0;
  uint64_t silent = 0;
  uint64_t alarmed = 0;
  uint64_t refused = 0;

  using Self = FleetNumbers;
  static constexpr MetricFamily kGateways{"fleet_gateways", "Known gateways by their state.", "state"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(online, kGateways, "online"),
      PH_METRIC(away, kGateways, "away"),
      PH_METRIC(silent, kGateways, "silent"),
      PH_METRIC(alarmed, {"fleet_gateways_alarmed", "Online gateways that have an alarm."}),
      PH_METRIC(refused, {"fleet_refused_total", "Contacts of new gateways that found no room in the list."}),
  };
};
static_assert(all_declared<FleetNumbers>());
FleetNumbers numbers_of(const Registry& registry, Now now);

/// Returns the metrics of each gateway as text for Prometheus.
std::string gateway_metrics(const Registry& registry, Now now);

}  // namespace ph::fleet
