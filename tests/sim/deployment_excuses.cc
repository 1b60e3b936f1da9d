#include "sim/deployment_excuses.h"

#include <algorithm>
#include <optional>

namespace ph::sim {
namespace {

/// Returns whether the event has a path from this host on which no queue drops, and which avoids the group `without`.
/// A policy spares source files, and the targets on its own node.
bool has_safe_path(const Deployment& plan, const LedgerEvent& event, size_t host, const Destination& to,
                   std::optional<size_t> without) {
  const auto drops = [&](size_t g) {
    return plan.groups[g].policy != QueuePolicy::block && !(g == plan.hosts[event.host].group && is_file(event.input));
  };
  std::set<size_t> reached{plan.hosts[host].group};
  for (size_t round = 0; round < plan.groups.size(); ++round)
    for (const size_t g : reached)
      if (g != without && !drops(g)) reached.insert(plan.groups[g].next.begin(), plan.groups[g].next.end());
  return reached.contains(to.group) && to.group != without && !(drops(to.group) && to.kind >= TargetKind::http);
}

std::optional<Excuse> disk_excuse(const Deployment& plan, const DiskLoss& loss, size_t number, const LedgerEvent& event,
                                  const Destination& to) {
  const size_t struck = plan.hosts[plan.victim].group;
  if (loss.after.contains(number) || has_safe_path(plan, event, event.host, to, struck)) return std::nullopt;
  if (to.group == struck && to.kind == TargetKind::files && loss.before.contains(number))
    return Excuse::destination_disk;
  const auto passed_on = [&](const auto& other) {
    return other.second.contains(number) && has_safe_path(plan, event, other.first, to, struck);
  };
  if (std::ranges::any_of(loss.spooled, passed_on)) return std::nullopt;
  const bool far = plan.group_of(event.host).far;
  if (event.host == plan.victim && !(far && event.input == InputKind::mqtt)) return Excuse::origin_disk;
  if (far || !loss.before.contains(number)) return std::nullopt;
  return plan.groups[struck].republishes ? Excuse::origin_disk : Excuse::relay_disk;
}

}  // namespace

void excuse_by_policy(DeliveryLedger& ledger, const Deployment& plan, size_t event, bool during_faults) {
  const LedgerEvent& made = ledger.events()[event];
  for (size_t d = 0; d < plan.destinations.size(); ++d) {
    if (made.noise) ledger.excuse(event, d, Excuse::filter);
    if (during_faults && !has_safe_path(plan, made, made.host, plan.destinations[d], std::nullopt))
      ledger.excuse(event, d, Excuse::queue_policy);
  }
}

void excuse_by_accident(DeliveryLedger& ledger, const Deployment& plan, const DiskLoss& loss) {
  for (const auto& [n, copies] : loss.before)
    if (!loss.after.contains(n) || ledger.events()[n].host == plan.victim) ledger.lose_with_disk(n);
  for (size_t n = 0; n < ledger.events().size(); ++n)
    for (size_t d = 0; d < plan.destinations.size(); ++d)
      if (const auto why = disk_excuse(plan, loss, n, ledger.events()[n], plan.destinations[d])) {
        if (why == Excuse::relay_disk) ledger.lose_at_relay(n, d);
        if (why != Excuse::relay_disk || ledger.events()[n].log_gone) ledger.excuse(n, d, *why);
      }
}

void excuse_by_deleted_log(DeliveryLedger& ledger, const EventCopies& lines) {
  for (const auto& [n, copies] : lines) {
    ledger.lose_log(n);
    for (const size_t d : ledger.events()[n].lost_at_relay) ledger.excuse(n, d, Excuse::relay_disk);
  }
}

}  // namespace ph::sim
