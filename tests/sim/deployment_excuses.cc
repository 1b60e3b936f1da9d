#include "sim/deployment_excuses.h"

#include <algorithm>
#include <optional>

namespace ph::sim {
namespace {

bool queue_may_drop(const Deployment& plan, const LedgerEvent& event, const Destination& to) {
  // Follows the paths on which no queue drops. A policy spares source files, and the targets on its own node.
  const size_t origin = plan.hosts[event.host].group;
  const auto drops = [&](size_t g) {
    return plan.groups[g].policy != QueuePolicy::block && !(g == origin && is_file(event.input));
  };
  std::set<size_t> safe{origin};
  for (size_t round = 0; round < plan.groups.size(); ++round)
    for (const size_t g : safe)
      if (!drops(g)) safe.insert(plan.groups[g].next.begin(), plan.groups[g].next.end());
  return !safe.contains(to.group) || (drops(to.group) && to.kind >= TargetKind::http);
}

std::optional<Excuse> disk_excuse(const Deployment& plan, const DiskLoss& loss, size_t number, const LedgerEvent& event,
                                  const Destination& to) {
  const size_t struck = plan.hosts[plan.victim].group;
  if (loss.after.contains(number) || plan.reaches(plan.hosts[event.host].group, to.group, struck)) return std::nullopt;
  if (to.group == struck && to.kind == TargetKind::files && loss.before.contains(number))
    return Excuse::destination_disk;
  const auto passed_on = [&](const auto& other) {
    return other.second.contains(number) && plan.reaches(plan.hosts[other.first].group, to.group, struck);
  };
  if (std::ranges::any_of(loss.spooled, passed_on)) return std::nullopt;
  const bool far = plan.group_of(event.host).far;
  if (event.host == plan.victim && !(far && event.input == InputKind::mqtt)) return Excuse::origin_disk;
  if (!far && loss.before.contains(number)) return Excuse::relay_disk;
  return std::nullopt;
}

}  // namespace

void excuse_by_policy(DeliveryLedger& ledger, const Deployment& plan, size_t event, bool during_faults) {
  for (size_t d = 0; d < plan.destinations.size(); ++d) {
    if (ledger.events()[event].noise) ledger.excuse(event, d, Excuse::filter);
    if (during_faults && queue_may_drop(plan, ledger.events()[event], plan.destinations[d]))
      ledger.excuse(event, d, Excuse::queue_policy);
  }
}

void excuse_by_accident(DeliveryLedger& ledger, const Deployment& plan, const DiskLoss& loss) {
  for (size_t n = 0; n < ledger.events().size(); ++n)
    for (size_t d = 0; d < plan.destinations.size(); ++d)
      if (const auto why = disk_excuse(plan, loss, n, ledger.events()[n], plan.destinations[d]))
        ledger.excuse(n, d, *why);
}

}  // namespace ph::sim
