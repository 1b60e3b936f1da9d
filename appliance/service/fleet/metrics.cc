#include "service/fleet/metrics.h"

#include <fmt/core.h>

#include <array>
#include <ranges>

#include "service/admin/alarm_kinds.h"
#include "service/admin/prometheus.h"

namespace ph::fleet {
namespace {

enum GatewayMetric : uint8_t {
  kInfo,
  kContact,
  kSilent,
  kLag,
  kWaiting,
  kAlarms,
  kDisk,
  kCertificate,
  kDiffers,
  kSeverity
};

constexpr std::array kGatewayFamilies = {
    MetricFamily{"fleet_gateway_info", "Always 1. The labels are gateway, site, version and via (its relay)."},
    MetricFamily{"fleet_gateway_last_contact_timestamp_seconds", "Unix time of the last contact with the gateway."},
    MetricFamily{"fleet_gateway_silent", "1 if a watched gateway has had no contact for its `silent_after`."},
    MetricFamily{"fleet_gateway_lag_seconds", "Highest lag of the routes of an online gateway to its upstreams."},
    MetricFamily{"fleet_gateway_waiting_bytes", "Size of the events that wait on an online gateway."},
    MetricFamily{"fleet_gateway_alarms", "Active alarms of an online gateway."},
    MetricFamily{"fleet_gateway_disk_free_bytes", "Free space of the fullest file system of an online gateway."},
    MetricFamily{"fleet_gateway_certificate_expiry_timestamp_seconds",
                 "Unix time at which the first certificate of the gateway expires."},
    MetricFamily{"fleet_gateway_differs", "1 for a gateway with a lasting difference from its desired state."},
    MetricFamily{"fleet_gateway_alarm_severity",
                 "1 for an online gateway with alarms. The label severity is the highest one."},
};

}  // namespace

FleetNumbers numbers_of(const Registry& registry, Now now) {
  const Group all = whole_fleet(registry, now);
  return {all.online, all.away, all.silent, all.alarmed, registry.refused(), all.differing};
}

// The samples are appended directly, because a scrape of a large fleet occupies the loop that carries the events.
std::string gateway_metrics(const Registry& registry, Now now) {
  using admin::escaped_label;
  std::array<std::string, kGatewayFamilies.size()> samples;
  for (const Row& row : registry.rows() | std::views::values) {
    if (row.forgotten) continue;
    std::string labels = "{gateway=\"" + escaped_label(row.name());
    const auto add = [&](GatewayMetric metric, uint64_t value) {
      samples[metric].append("posthouse_").append(kGatewayFamilies[metric].name).append(labels).append("\"} ");
      samples[metric].append(std::to_string(value)).push_back('\n');
    };
    const std::optional<link::NodeState>& state = row.report.state;
    const bool online = row.state(now.instant) == State::online;
    add(kContact, std::max<int64_t>(to_unix_ms(now.wall_time_of(row.contact)) / 1000, 0));
    if (row.silent_after) add(kSilent, row.silent ? 1 : 0);
    if (online && row.report.serial != 0) {
      add(kLag, row.totals.lag_ms / 1000);
      add(kWaiting, row.totals.waiting_bytes);
    }
    if (online && state) add(kAlarms, state->alarms_count);
    if (online && state && state->disk_free_bytes) add(kDisk, *state->disk_free_bytes);
    if (state && state->certificate_end) add(kCertificate, *state->certificate_end);
    if (row.record.differs()) add(kDiffers, 1);
    if (online && state && !state->alarms.empty()) {
      const size_t size = labels.size();
      const auto severity =
          std::min(static_cast<admin::Severity>(state->alarms.front().severity), admin::Severity::critical);
      labels.append("\",severity=\"").append(admin::name(severity));
      add(kSeverity, 1);
      labels.resize(size);
    }
    labels.append("\",site=\"").append(escaped_label(row.report.site));
    labels.append("\",version=\"").append(escaped_label(version_of(row)));
    labels.append("\",via=\"").append(escaped_label(row.via));
    add(kInfo, 1);
  }
  std::string out;
  for (size_t i = 0; i < samples.size(); ++i) {
    out += fmt::format("# HELP posthouse_{0} {1}\n# TYPE posthouse_{0} gauge\n", kGatewayFamilies[i].name,
                       kGatewayFamilies[i].help);
    out += samples[i];
  }
  return out;
}

}  // namespace ph::fleet
