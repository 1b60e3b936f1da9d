#include "core/fleet/presence.h"

#include <algorithm>

namespace ph::fleet {

void Presence::connected(const std::string& user, bool is_device, Instant now) {
  Seen& seen = seen_[user];
  if (seen.connections++ > 0) return;
  seen.since = now;
  if (is_device) changed(user, seen, now);
}

void Presence::disconnected(const std::string& user, bool is_device, std::string reason, Instant now) {
  const auto found = seen_.find(user);
  if (found == seen_.end() || found->second.connections == 0) return;
  if (--found->second.connections > 0) return;
  if (!is_device) {
    seen_.erase(found);
    return;
  }
  reason.resize(std::min(reason.size(), DeviceStatus::kReasonMax));
  found->second.since = now;
  found->second.reason = std::move(reason);
  changed(user, found->second, now);
}

void Presence::added(const std::string& device, Instant now) {
  seen_.try_emplace(device, Seen{.since = now});
}

void Presence::changed(const std::string& device, Seen& seen, Instant now) {
  if (due_.contains(device)) return;
  const Duration longest = slot_ * (1 << kDoublingsMax);
  const auto quiet = static_cast<int>(std::min<int64_t>((now - seen.reported) / longest, seen.reports));
  seen.reports = std::min(seen.reports - quiet + 1, kFreeReports + kDoublingsMax);
  const Duration slot = slot_ * (1 << std::max(seen.reports - kFreeReports, 0));
  due_[device] = start_ + slot * ((now - start_) / slot + 1);
}

std::vector<std::string> Presence::due(Instant now, size_t max) const {
  std::vector<std::string> out;
  for (const auto& [device, at] : due_) {
    if (out.size() == max) break;
    if (at <= now) out.push_back(device);
  }
  return out;
}

void Presence::report(DeviceStatus& status, Instant now) {
  const std::string& device = status.revocation.name;
  due_.erase(device);
  Seen& seen = seen_.try_emplace(device, Seen{.since = start_}).first->second;
  seen.reported = now;
  status.online = seen.connections > 0;
  status.seconds = static_cast<uint64_t>((now - seen.since) / 1s);
  status.reason = status.online ? "" : seen.reason;
}

}  // namespace ph::fleet
