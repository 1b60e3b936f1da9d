#include "sim/deployment_order.h"

#include <fmt/core.h>

#include <set>
#include <utility>

namespace ph::sim {
namespace {

/// A clone sends the lines on its disk as those of its own log. A request of OTLP has a list for each node, and no
/// order among these lists.
bool may_be_from_clone(const Stage& stage, const LedgerEvent& line) {
  return stage.plan.accident == Accident::clone && line.host == stage.plan.victim &&
         line.at <= stage.hosts.back().disk_since;
}

}  // namespace

void OrderCheck::count(std::map<std::string, uint64_t>& totals) const {
  for (const auto& [fate, lines] : lines_) totals["order: lines " + fate] += lines;
}

std::optional<std::string> OrderCheck::check(ByteView arrived, size_t destination) {
  const Destination& to = stage_.plan.destinations[destination];
  const EventCopies all = stage_.ledger.arrived_at(destination), own = find_events(arrived);
  std::set<size_t> seen;
  std::map<std::pair<size_t, std::string>, size_t> newest;  // by host and log
  for (const size_t n : events_in_order(arrived)) {
    const LedgerEvent& line = stage_.ledger.events().at(n);
    if (line.log.empty() || !seen.insert(n).second) continue;
    size_t& newer = newest[{line.host, line.log}];
    if (n >= newer) {
      newer = n;
      ++lines_["in order"];
    } else if (all.at(n) > own.at(n)) {
      ++lines_["that are also at another machine"];
    } else if (to.kind == TargetKind::otlp && may_be_from_clone(stage_, line)) {
      ++lines_["that a clone may have sent under its name"];
    } else if (const char* const excuse = excuse_of(n, newer, destination)) {
      ++lines_[std::string("late and ") + excuse];
    } else {
      return fmt::format("out of order in {} {}: #{} of {} {} at {} ms follows #{} at {} ms",
                         stage_.plan.groups[to.group].name, name_of(to.kind), n, stage_.plan.hosts[line.host].name,
                         line.log, (line.at - Instant{}) / 1ms, newer,
                         (stage_.ledger.events()[newer].at - Instant{}) / 1ms);
    }
  }
  return std::nullopt;
}

const char* OrderCheck::excuse_of(size_t event, size_t newer, size_t destination) const {
  const Deployment& plan = stage_.plan;
  const LedgerEvent& line = stage_.ledger.events()[event];
  if (line.on_lost_disk) return "lost";
  if (stranded_.before(event, kNever)) return "stranded";
  // Only the short timers drop notifications. They rescan each two or three seconds, and may skip a directory once.
  constexpr Duration kRescanMax = 6s;
  if (!stage_.world.default_timers && stage_.ledger.events()[newer].at - line.at <= kRescanMax) return "unnoticed";
  for (size_t g = 0; g < plan.groups.size(); ++g) {
    if (!plan.reaches(plan.hosts[line.host].group, g) || !plan.reaches(g, plan.destinations[destination].group))
      continue;
    if (plan.groups[g].policy != QueuePolicy::block) return "dropped";
    if (plan.groups[g].strict) return "strict";
  }
  return nullptr;
}

}  // namespace ph::sim
