// FleetTrust: the facts from a fleet's manager that all TLS contexts of a node obey: the revoked keys, and the time.
// They change without a reload, so resumable sessions and tickets stay. Any thread.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <mutex>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/time.h"

namespace ph::io {

class FleetTrust {
 public:
  /// The monotonic clock stands still while a machine is suspended, so a proof must not last.
  static constexpr Duration kTimeLasts = std::chrono::days(1);

  /// `revoked` runs inside set_revoked(), and checks the open connections.
  explicit FleetTrust(std::function<void()> revoked = [] {}) : on_revoked_(std::move(revoked)) {}

  /// `keys`: all fingerprints in ascending order, one after the other.
  void set_revoked(std::string keys);
  bool is_revoked(ByteView key) const;

  /// Sets the present time as a manager has proven it; nullopt: only the clock counts.
  void set_time(std::optional<WallTime> now);
  std::optional<std::chrono::sys_seconds> time() const;

  /// Counts the certificates that were refused for their dates, and that a proven time could admit.
  std::atomic<uint64_t> date_refusals = 0;

 private:
  const std::function<void()> on_revoked_;
  mutable std::mutex mutex_;
  std::string keys_;
  std::optional<WallTime> proven_;
  Instant proven_at_{};
};

}  // namespace ph::io
