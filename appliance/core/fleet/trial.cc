#include "core/fleet/trial.h"

#include <algorithm>

namespace ph::fleet {
namespace {

/// Returns the earlier state of a target; null if it has other addresses or a further route now.
const Health::Target* same_target(const Health& before, const Health::Target& target) {
  const auto old = std::ranges::find(before.targets, target.name, &Health::Target::name);
  const bool same = old != before.targets.end() && old->addresses == target.addresses &&
                    std::ranges::includes(old->routes, target.routes);
  return same ? &*old : nullptr;
}

bool is_excused(const Health& before, const Health& now, const Health::Fault& alarm) {
  // These are about an earlier plan, or about the gateways behind a relay.
  if (alarm.code == "fleet_plan_failed" || alarm.code == "gateway_silent") return true;
  const auto is_equal = [&](const Health::Fault& old) { return old.code == alarm.code && old.about == alarm.about; };
  const auto is_cause = [&](const Health::Target& target) {
    const Health::Target* const old = same_target(before, target);
    return old && (!old->connected || old->paused) &&
           (alarm.about.ends_with(" " + target.name) || alarm.code == "spool_full");
  };
  return std::ranges::any_of(before.alarms, is_equal) || std::ranges::any_of(now.targets, is_cause);
}

}  // namespace

std::string broken_target(const Health& before, const Health& now) {
  for (const Health::Target& target : now.targets)
    if (const Health::Target* old = same_target(before, target); !target.connected && (!old || old->connected))
      return "upstream " + target.name + " is unreachable" + (target.cause.empty() ? "" : " (" + target.cause + ")");
  return {};
}

std::string new_fault(const Health& before, const Health& now) {
  if (std::string broken = broken_target(before, now); !broken.empty()) return broken;
  for (const Health::Fault& alarm : now.alarms)
    if (!is_excused(before, now, alarm)) return "new alarm " + alarm.code + " (" + alarm.about + ")";
  return {};
}

}  // namespace ph::fleet
