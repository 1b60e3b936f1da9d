// REPORT: the state of the links of one node, for the dashboards of the nodes that receive its events
// (core/link/docs/reports.md). The bytes are in frames.cc.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/time.h"

namespace ph::link {

enum class RouteState : uint8_t { ready, connecting, paused, unreachable };

inline std::string_view name(RouteState state) {
  constexpr std::string_view kNames[] = {"ready", "connecting", "paused", "unreachable"};
  return kNames[static_cast<size_t>(state)];
}

/// One route to one upstream.
struct RouteReport {
  struct Receiver {
    std::string node;  // name, or the address of a receiver that was never reached
    std::string site;  // empty: unknown
    bool operator==(const Receiver&) const = default;
  };
  std::string route;
  std::string upstream;
  std::vector<Receiver> receivers;
  RouteState state = RouteState::connecting;
  std::string cause;  // of `paused` and `unreachable`
  uint64_t waiting_bytes = 0;
  uint64_t waiting_events = 0;  // without those in unread files
  uint64_t events_a_minute = 0;
  uint64_t lag_ms = 0;
  std::optional<uint64_t> drain_ms;  // nullopt: unknown, or the backlog does not shrink
  bool operator==(const RouteReport&) const = default;
};

struct AlarmReport {
  std::string code;
  uint8_t severity = 0;  // 0 warning, 1 error, 2 critical; the receiver may not know the code
  std::string about;
  bool operator==(const AlarmReport&) const = default;
};

/// The facts of a node for the fleet list of its receivers.
struct NodeState {
  std::string version;
  std::string architecture;
  uint64_t uptime_seconds = 0;
  std::optional<uint64_t> disk_free_bytes;  // of its fullest file system
  std::optional<uint64_t> certificate_end;  // Unix seconds, of the certificate that ends first
  uint64_t alarms_count = 0;
  std::vector<AlarmReport> alarms;  // the most severe one first
  bool operator==(const NodeState&) const = default;
};

struct Report {
  // The encoder cuts longer texts and lists, and the decoder refuses them. So a frame has less than 48 KiB.
  static constexpr size_t kNameMax = 64;
  static constexpr size_t kCauseMax = 200;
  static constexpr size_t kRoutesMax = 32;
  static constexpr size_t kReceiversMax = 8;
  static constexpr size_t kAlarmsMax = 8;

  NodeId origin;
  std::string name;
  std::string site;
  uint64_t serial = 0;  // random; equal in all copies of one report
  uint32_t age_ms = 0;  // when the frame was encoded; the clocks of nodes are never compared
  uint8_t hops = 0;     // links that the report has passed
  bool down = false;    // the first receiver has lost the origin since
  std::vector<RouteReport> routes;
  std::optional<NodeState> state;  // nullopt: the frame ends before it
  uint32_t heartbeat_ms = 0;       // the next report may take this long if nothing changes; only with `state`
  bool operator==(const Report&) const = default;
};

inline constexpr Duration kReportInterval = 5s;  // also the shortest heartbeat
inline constexpr Duration kHeartbeat = 90s;
inline constexpr Duration kHeartbeatMax = 4min;  // mobile networks commonly forget a silent connection after five

/// Returns an interval of a peer within the bounds.
inline Duration heartbeat_of(uint32_t ms) {
  return std::clamp<Duration>(std::chrono::milliseconds(ms), kReportInterval, kHeartbeatMax);
}
/// Returns the time by which the next report of the origin may be later than kReportInterval.
inline Duration extra_silence(const Report& report) {
  return heartbeat_of(report.heartbeat_ms) - kReportInterval;
}

}  // namespace ph::link
