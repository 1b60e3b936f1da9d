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
  uint64_t differing = 0;

  using Self = FleetNumbers;
  static constexpr MetricFamily kGateways{"fleet_gateways", "Known gateways by their state.", "state"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(online, kGateways, "online"),
      PH_METRIC(away, kGateways, "away"),
      PH_METRIC(silent, kGateways, "silent"),
      PH_METRIC(alarmed, {"fleet_gateways_alarmed", "Online gateways that have an alarm."}),
      PH_METRIC(refused, {"fleet_refused_total", "Contacts of new gateways that found no room in the list."}),
      PH_METRIC(differing,
                {"fleet_gateways_differing", "Gateways with a lasting difference from their desired state."}),
  };
};
static_assert(all_declared<FleetNumbers>());
FleetNumbers numbers_of(const Registry& registry, Now now);

/// The numbers of requests to managers.
struct RequestNumbers {
  uint64_t requests_ok = 0;
  uint64_t requests_refused = 0;
  uint64_t requests_unavailable = 0;
  uint64_t certificates_issued = 0;
  uint64_t revoked_keys = 0;
  uint64_t update_bytes = 0;
  uint64_t keys_dropped = 0;
  uint64_t pieces_displaced = 0;

  using Self = RequestNumbers;
  static constexpr MetricFamily kRequests{"fleet_requests_total",
                                          "Requests of gateways that this node has answered or passed on.", "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(requests_ok, kRequests, "ok"),
      PH_METRIC(requests_refused, kRequests, "refused"),
      PH_METRIC(requests_unavailable, kRequests, "unavailable"),
      PH_METRIC(certificates_issued, {"fleet_certificates_issued_total", "Enrolments and renewals at this manager."}),
      PH_METRIC(revoked_keys, {"fleet_revoked_keys", "Keys of gateways that this node refuses."}),
      PH_METRIC(update_bytes, {"fleet_update_bytes_total", "Bytes of updates that came from fleet.upstream."}),
      PH_METRIC(keys_dropped, {"fleet_keys_dropped_total",
                               "Certificates of gateways that found no room in a list of seen or unknown keys."}),
      PH_METRIC(pieces_displaced, {"fleet_update_pieces_displaced_total",
                                   "Pieces of small updates that this relay deleted at the limit of their number."}),
  };
};
static_assert(all_declared<RequestNumbers>());

/// Returns the metrics of each gateway as text for Prometheus.
std::string gateway_metrics(const Registry& registry, Now now);

}  // namespace ph::fleet
