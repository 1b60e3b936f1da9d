#include "host/system/uplink_choice.h"

#include <algorithm>

namespace ph::host {

UplinkMetrics declared_uplinks(const std::vector<NetworkDevice>& devices) {
  UplinkMetrics out;
  bool ranked = false;
  for (const NetworkDevice& device : devices) {
    const auto add = [&](std::optional<uint32_t> metric, bool v4) {
      out.emplace(device.id, metric.value_or(v4 ? 0 : 1024));
      ranked = ranked || metric.has_value();
    };
    for (const bool v4 : {true, false}) {  // the metric of IPv4 counts if a device has both
      for (const NetworkRoute& route : device.routes)
        if (route.is_default() && route.to.base.is_v4() == v4) add(route.metric, v4);
      const LeaseUse& lease = v4 ? device.lease4 : device.lease6;
      const bool leased = v4 ? device.dhcp4 : device.dhcp6 || device.advertisements.value_or(false);
      if (leased && lease.routes && lease.metric) add(lease.metric, v4);
    }
  }
  return ranked ? out : UplinkMetrics{};
}

UplinkChoice::UplinkChoice(const UplinkMetrics& declared, std::string active) : active_(std::move(active)) {
  PH_ASSERT(!declared.empty(), "failover needs an uplink");
  for (const auto& [name, metric] : declared) uplinks_.push_back({.name = name, .metric = metric, .declared = true});
}

void UplinkChoice::follow(const UplinkMetrics& routed) {
  for (Uplink& uplink : uplinks_) uplink.routed = routed.contains(uplink.name);
  for (const auto& route : routed) {
    auto known = std::ranges::find(uplinks_, route.first, &Uplink::name);
    // The metric identifies a card that is declared by its MAC address, and a modem that returns under another name.
    if (known == uplinks_.end())
      known = std::ranges::find_if(uplinks_, [&](const Uplink& u) { return !u.routed && u.metric == route.second; });
    Uplink& uplink = known == uplinks_.end() ? uplinks_.emplace_back() : *known;
    uplink.name = route.first;
    uplink.metric = route.second;
    uplink.routed = true;
  }
  std::ranges::stable_sort(uplinks_, {}, &Uplink::metric);
  if (std::ranges::count(uplinks_, active_, &Uplink::name) == 0) active_ = uplinks_.front().name;
}

bool UplinkChoice::due(const Uplink& uplink, uint64_t rounds) const {
  return !uplink.routed || !uplink.checked || round_ - *uplink.checked >= rounds;
}

bool UplinkChoice::check(Uplink& uplink, const Reaches& reaches) const {
  const bool works = uplink.routed && (uplinks_.size() == 1 || reaches(uplink.name));
  uplink.checked = uplink.routed ? std::optional(round_) : std::nullopt;
  uplink.failures = works ? 0 : std::min(uplink.failures + 1, kFailoverAfter);
  uplink.successes = works ? std::min(uplink.successes + 1, kFailbackAfter) : 0;
  return works;
}

void UplinkChoice::fail_over(Uplink& from, const Reaches& reaches) {
  for (Uplink& other : uplinks_) {
    if (&other == &from) continue;
    if (&other > &from) {
      if (!due(other, kNeededBackupRounds)) continue;
      // The upstream itself may be down, so this failure alone raises no alarm after its return.
      const bool was_down = other.down();
      if (!check(other, reaches) && other.routed && !was_down) other.failures = 1;
    }
    if (other.successes == 0) continue;
    // The upstream may have returned between the two checks.
    if (!check(from, reaches)) active_ = other.name;
    return;
  }
}

void UplinkChoice::round(const UplinkMetrics& routed, const Reaches& reaches) {
  ++round_;
  follow(routed);
  const auto used = std::ranges::find(uplinks_, active_, &Uplink::name);
  for (auto one = uplinks_.begin(); one <= used; ++one) {
    const bool suspect = one->failures > 0 && !one->down();
    if (one == uplinks_.begin() || suspect || due(*one, kNeededBackupRounds)) check(*one, reaches);
  }
  if (used->down()) return fail_over(*used, reaches);
  for (auto one = used + 1; one != uplinks_.end() && used->failures == 0; ++one) {
    const uint64_t rounds = one->down()         ? kFailedBackupRounds
                            : one->failures > 0 ? kNeededBackupRounds
                                                : kIdleBackupRounds;
    if (one->declared && due(*one, rounds)) check(*one, reaches);
  }
  active_ = std::ranges::find(uplinks_.begin(), used, kFailbackAfter, &Uplink::successes)->name;
}

std::map<std::string, std::string> UplinkChoice::faults() const {
  std::map<std::string, std::string> out;
  const auto used = std::ranges::find(uplinks_, active_, &Uplink::name);
  for (auto one = uplinks_.begin(); one != uplinks_.end(); ++one) {
    // If no uplink reaches an upstream, the alarm of the upstream is the right one.
    if (one >= used && !(one->declared && one->down() && (one != used || !one->routed))) continue;
    std::string& text = out[one->name];
    text = !one->routed         ? "has no carrier or no gateway"
           : one->successes > 0 ? "has returned and is being checked"
                                : "reaches no upstream";
    if (one != used) text += "; the traffic uses " + active_;
  }
  return out;
}

}  // namespace ph::host
