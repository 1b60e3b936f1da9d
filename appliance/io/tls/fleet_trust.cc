#include "io/tls/fleet_trust.h"

#include "io/clock.h"

namespace ph::io {

void FleetTrust::set_revoked(std::string keys) {
  {
    const std::lock_guard lock(mutex_);
    if (keys == keys_) return;
    keys_.swap(keys);
  }
  on_revoked_();
}

bool FleetTrust::is_revoked(ByteView key) const {
  if (key.empty()) return false;
  const std::lock_guard lock(mutex_);
  for (size_t low = 0, high = keys_.size() / key.size(); low < high;) {
    const size_t middle = (low + high) / 2;
    const int order = keys_.compare(middle * key.size(), key.size(), key);
    if (order == 0) return true;
    if (order < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return false;
}

void FleetTrust::set_time(std::optional<WallTime> now) {
  const std::lock_guard lock(mutex_);
  proven_ = now;
  proven_at_ = steady_now();
}

std::optional<std::chrono::sys_seconds> FleetTrust::time() const {
  using std::chrono::floor, std::chrono::seconds;
  const std::lock_guard lock(mutex_);
  const Duration age = steady_now() - proven_at_;
  if (!proven_ || age > kTimeLasts) return std::nullopt;
  return floor<seconds>(*proven_) + floor<seconds>(age);
}

}  // namespace ph::io
