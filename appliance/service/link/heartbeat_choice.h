// HeartbeatChoice: the interval at which one connection slot of an upstream shows that it is alive. It is the shortest
// of the upstream's wish, the receiver's limit, and the silence that the way has been seen to survive. Pure. It lives
// longer than a connection, because only a connection that breaks shows the last of these.
#pragma once

#include <algorithm>
#include <optional>
#include <utility>

#include "base/limits.h"
#include "codec/link/frames.h"
#include "codec/link/report.h"
#include "core/link/heartbeat.h"

namespace ph::relay {

class HeartbeatChoice {
 public:
  explicit HeartbeatChoice(bool metered) : wish_(metered ? link::kHeartbeatMax : link::kHeartbeat) {}

  /// Forgets the limit of the previous connection's receiver.
  void on_connect() { receiver_max_.reset(); }
  /// `established`: the connection has had its HELLO, so the silence before this input counts as survived.
  void on_input(bool established, Instant now) {
    const Instant before = std::exchange(input_at_, now);
    if (established) idle_limit_.survived(now - before);
  }
  void on_heartbeat(const link::Heartbeat& most) {
    receiver_max_ = link::heartbeat_of(most.interval_ms);
    relay_limit_ = {};
    if (most.hops < limits::kHopsMax)
      relay_limit_ = {link::heartbeat_of(most.relayed_ms), static_cast<uint8_t>(most.hops + 1)};
  }
  /// Notes the end of an established connection whose heartbeat was `agreed`.
  void on_end(Duration agreed, Instant now) { idle_limit_.broke(std::min(now - input_at_, agreed), now); }

  /// Returns nullopt until the receiver of this connection has sent its limit.
  std::optional<Duration> interval(Instant now) const {
    if (!receiver_max_) return std::nullopt;
    return std::min({wish_, *receiver_max_, idle_limit_.interval(now)});
  }
  /// Returns the limit for the senders of this node, from the latest HEARTBEAT.
  const link::RelayLimit& relay_limit() const { return relay_limit_; }

 private:
  const Duration wish_;
  std::optional<Duration> receiver_max_;
  link::RelayLimit relay_limit_;
  link::IdleLimit idle_limit_;
  Instant input_at_{};
};

}  // namespace ph::relay
