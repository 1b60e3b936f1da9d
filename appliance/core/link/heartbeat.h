// The heartbeat of a link: how long a sender may be silent, and which of its reports are worth their bytes
// (docs/heartbeat.md). Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "base/time.h"
#include "codec/link/report.h"

namespace ph::link {

/// Returns the longest heartbeat of a watched gateway. The margin covers an unanswered PING and a new connection.
inline Duration heartbeat_within(Duration silent_after) {
  return std::clamp<Duration>(std::max<Duration>(silent_after / 3, silent_after - 1min), kReportInterval,
                              kHeartbeatMax);
}

/// The longest heartbeat that the nodes behind a relay permit for its senders.
struct RelayLimit {
  Duration interval = kHeartbeatMax;
  uint8_t hops = 0;  // a limit ends after limits::kHopsMax, so a circle of relays cannot keep it for ever
  auto operator<=>(const RelayLimit&) const = default;
};

/// Shortens the heartbeat to an address if a NAT or a load balancer ends idle connections.
class IdleLimit {
 public:
  static constexpr Duration kMin = 10s;
  static constexpr Duration kKept = 24h;

  /// Notes input after `silence`.
  void survived(Duration silence);
  /// Notes a connection that has broken after `silence`.
  void broke(Duration silence, Instant now);
  Duration interval(Instant now) const { return now < until_ ? interval_ : kHeartbeatMax; }

 private:
  std::optional<Duration> suspected_;
  Duration interval_{};
  Instant until_ = Instant::min();
};

/// Decides which reports of this node go over one connection.
class ReportSchedule {
 public:
  static constexpr int kBurst = 6;  // reports of new numbers; new facts have twice as many

  enum class Numbers : uint8_t { with_heartbeat, in_bursts, always };
  /// Returns true if the report must be sent. Call it each kReportInterval.
  bool due(const Report& report, Duration heartbeat, Numbers numbers, Instant now) const;
  /// Returns true if the report should share a packet that leaves anyway.
  bool welcome(Duration heartbeat, Instant now) const { return last_ && now - sent_at_ >= heartbeat / 3; }
  void sent(const Report& report, Duration heartbeat, Numbers numbers, Instant now);

 private:
  std::optional<Report> last_;
  Instant sent_at_{};
  Instant paid_until_{};  // each change costs the time by which its report was early
};

}  // namespace ph::link
