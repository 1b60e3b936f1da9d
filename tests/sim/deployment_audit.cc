#include "sim/deployment_audit.h"

#include <fmt/core.h>

#include <algorithm>
#include <iterator>
#include <ranges>

#include "base/hash.h"
#include "node/alarm_rules.h"
#include "node/assembly.h"
#include "service/link/upstream.h"
#include "service/tally/path_audit.h"

namespace ph::sim {
namespace {

constexpr int kTallySecondsMax = 180;
constexpr int kAgreementsNeeded = 3;
constexpr Duration kCompleteAgeMax = 4min;  // a heartbeat, and the waits of four links
constexpr double kQuestionsASecond = 0.4;

tally::Auditor* auditor_of(const StageHost& host) {
  node::Assembly* const assembly = host.exists && host.node->up() ? &host.node->assembly() : nullptr;
  return assembly && assembly->events().audit() ? &assembly->events().audit()->auditor() : nullptr;
}

/// The daemon does this for a real node. The reports are the signs of life of the audit.
void report(Stage& stage, size_t host) {
  node::Assembly& assembly = stage.hosts[host].node->assembly();
  if (assembly.events().changing()) return;
  link::Reports& reports = assembly.storage().reports();
  const Instant now = stage.world.now();
  reports.set_own({.origin = assembly.storage().id(),
                   .name = assembly.settings()->node.name,
                   .serial = mix_bits(static_cast<uint64_t>(now.time_since_epoch().count()) + host) | 1,
                   .state = link::NodeState{}},
                  now);
  reports.expire(now);
  relay::send_reports(reports, assembly.events().targets().links());
}

/// Returns the first machine of the group that runs.
const StageHost* asked_host(const Stage& stage, size_t group) {
  for (const size_t host : stage.plan.hosts_of(group))
    if (auditor_of(stage.hosts[host])) return &stage.hosts[host];
  return nullptr;
}

Flow flow_of(size_t group, const tally::Row& row) {
  return {group, *NodeId::from_bytes(tally::origin_of(row.flow)), std::string(tally::category_of(row.flow))};
}

uint64_t excused(const FlowCounts& counts, Excuse why) {
  return counts.excused.contains(why) ? counts.excused.at(why) : 0;
}

size_t count_paths(const Deployment& plan, std::vector<size_t> path, size_t to) {
  if (path.back() == to) return 1;
  size_t count = 0;
  for (const size_t next : plan.groups[path.back()].next) {
    if (std::ranges::count(path, next) > 0) continue;
    path.push_back(next);
    count += count_paths(plan, path, to);
    path.pop_back();
  }
  return count;
}

std::string describe_row(const tally::Row& row, const FlowCounts& counts) {
  return fmt::format(
      "{} {}: taken {}, arrived {}, on the way {}, dropped {}, missing {}, unknown {}, surplus {} ({}); the ledger has "
      "produced {}, arrived {}, again {}, offered again {}, unconfirmed {}, lost at the origin {}",
      row.origin, tally::name_of(row.state), row.taken.value_or(0), row.arrived, row.on_the_way, row.dropped,
      row.missing, row.unknown, row.surplus, row.reason, counts.produced, counts.arrived, counts.arrived_again,
      counts.offered_again, counts.unconfirmed, excused(counts, Excuse::origin_disk));
}

}  // namespace

AuditCheck::AuditCheck(DeploymentRun& run) : run_(run), stage_(run.stage()) {
  run.each_second.emplace_back([this](DeploymentRun& which) {
    // A question changes the state of a node, so the twin run of Accident::resume needs the same questions.
    Stage& stage = which.stage();
    const auto second = static_cast<uint64_t>((stage.world.now() - Instant{}) / 1s);
    for (size_t host = 0; host < stage.hosts.size(); ++host)
      if (auditor_of(stage.hosts[host]) && (second + host) % (link::kReportInterval / 1s) == 0) report(stage, host);
    if (&which == &run_) watch();
    // The generator of the world is left alone, so that the questions change no accident.
    Random moments(mix_bits(second + stage.ledger.events().size()));
    if (moments.chance(kQuestionsASecond))
      stage.world.after(static_cast<int64_t>(moments.below(1000)) * 1ms, nullptr, [this, &stage] {
        const Rows rows = rows_of(stage);
        if (&stage == &stage_) judge(rows);
      });
  });
}

void AuditCheck::watch() {
  acknowledged_.resize(stage_.ledger.events().size(), kNever);
  // A resumed machine repeats the seconds that the others have behind them. In truth, its events follow those seconds.
  const Instant now =
      std::max(stage_.world.now(), std::ranges::max(stage_.hosts | std::views::transform(&StageHost::lived_until)));
  for (size_t n = 0; n < acknowledged_.size(); ++n)
    if (stage_.ledger.events()[n].acknowledged && acknowledged_[n] == kNever) acknowledged_[n] = now;
  for (size_t host = 0; host < stage_.hosts.size(); ++host) {
    const tally::Auditor* const auditor = auditor_of(stage_.hosts[host]);
    if (!auditor) continue;
    const size_t group = groups_[stage_.hosts[host].node->id()] = stage_.plan.hosts[host].group;
    for (const auto& [flow, row] : auditor->rows())
      if (row.missing > 0)
        missing_most_[flow_of(group, row)] = std::max(missing_most_[flow_of(group, row)], row.missing);
  }
}

void AuditCheck::judge(const Rows& rows) {
  for (const auto& [flow, row] : rows) {
    ++asked_["audit answers " + std::string(name_of(row.state))];
    if (row.state == tally::State::complete) judge_complete(flow, row);
    if (row.missing > 0) missing_most_[flow] = std::max(missing_most_[flow], row.missing);
  }
  judge_alarms();
}

/// An origin that loses its disk forgets the events beyond its last tally, and the asked node has not heard of them,
/// even if they still wait at a node that is down. A clone whose original is cut off looks the same, so the answer must
/// be true for one of two machines with one id.
void AuditCheck::judge_complete(const Flow& flow, const tally::Row& row) {
  const Duration age = stage_.world.wall() + asked_host(stage_, flow.destination)->clock_offset -
                       from_unix_ms(static_cast<int64_t>(row.until_ms));
  const auto fault = [&](const std::string& what) {
    run_.complain(fmt::format("audit: at {} ms, {} of {} is complete up to {} ms ago at {}, but {}",
                              (stage_.world.now() - Instant{}) / 1ms, flow.category, row.origin, age / 1ms,
                              stage_.plan.groups[flow.destination].name, what));
  };
  if (age > kCompleteAgeMax) return fault("that is not recent");
  const DeliveryLedger& ledger = stage_.ledger;
  const auto origin_ms = [this](const LedgerEvent& event) {
    const Duration shift = stage_.hosts[event.host].clock_offset - (stage_.world.now() - event.at);
    return static_cast<uint64_t>(to_unix_ms(stage_.world.wall()) + shift / 1ms);
  };
  for (size_t d = 0; d < stage_.plan.destinations.size(); ++d) {
    const Destination& to = stage_.plan.destinations[d];
    if (to.group != flow.destination || to.kind == TargetKind::subscriber) continue;  // it may read much later
    const EventCopies arrived = ledger.arrived_at(d);
    std::map<size_t, uint64_t> absent_of_host;
    uint64_t reported = row.resolved + row.elsewhere;
    for (const tally::Row::Drop& drop : row.drops) reported += drop.policy == "filter" ? 0 : drop.events;
    for (size_t n = 0; n < acknowledged_.size(); ++n) {
      const LedgerEvent& event = ledger.events()[n];
      if (event.noise || ledger.origin_of(event) != flow.origin || name_of(event.input) != flow.category) continue;
      absent_of_host.try_emplace(event.host);
      if (origin_ms(event) <= row.closed_ms) continue;  // the verdict is about the time after a closed period
      if (arrived.contains(n)) reported += arrived.at(n) - 1;
      const bool forgotten =
          event.forgotten || (event.excuses.contains(d) && event.excuses.at(d).contains(Excuse::origin_disk));
      absent_of_host[event.host] += !arrived.contains(n) && !forgotten && acknowledged_[n] < stage_.world.now() - age;
    }
    const size_t clone = stage_.hosts.size() - 1;
    if (stage_.plan.accident == Accident::clone && stage_.hosts[clone].exists &&
        absent_of_host.contains(stage_.plan.victim))
      absent_of_host.try_emplace(clone);
    const uint64_t absent = absent_of_host.empty() ? 0 : std::ranges::min(absent_of_host | std::views::values);
    if (absent > reported)
      fault(fmt::format("{} earlier events are not in {} (taken {}, arrived {}, surplus {}; {})", absent - reported,
                        name_of(to.kind), row.taken.value_or(0), row.arrived, row.surplus, explain(row)));
  }
}

void AuditCheck::judge_alarms() {
  for (size_t host = 0; host < stage_.hosts.size(); ++host) {
    if (!auditor_of(stage_.hosts[host])) continue;
    for (const admin::Alarm& alarm : stage_.hosts[host].node->alarms({})) {
      ++asked_["alarms " + alarm.code];
      if (!has_cause(host, alarm.code))
        run_.complain(fmt::format("alarm without a cause at {} ms on {}: {} {}: {}",
                                  (stage_.world.now() - Instant{}) / 1ms, stage_.plan.hosts[host].name, alarm.code,
                                  alarm.about, alarm.text));
    }
  }
}

/// An alarm that is not listed here has no cause in any deployment.
bool AuditCheck::has_cause(size_t host, std::string_view code) const {
  const Deployment& plan = stage_.plan;
  const auto happened = [this](std::string_view action) { return stage_.history.contains(action); };
  const bool struck = plan.accident != Accident::none &&
                      happened(plan.accident == Accident::resume ? "resumes" : name_of(plan.accident) + " of ");
  const bool outage =
      struck || std::ranges::any_of(stage_.hosts, [](const StageHost& one) { return one.down_until > Instant{}; }) ||
      happened(" targets") || happened(" is reloaded") || happened("deny all");
  const QueuePolicy policy = plan.group_of(host).policy;
  const bool small_spool = policy == QueuePolicy::drop_oldest || policy == QueuePolicy::drop_newest;
  const std::map<std::string_view, bool> causes = {
      {"events_missing", struck},
      {"events_unconfirmed", struck || std::ranges::any_of(stage_.hosts, &StageHost::clock_went_back)},
      {"node_id_twice", struck && plan.accident == Accident::clone},
      {"receiver_unreachable", outage},
      {"route_stalled", outage},
      // Its restored positions are those of a log that the rotation has deleted since.
      {"source_lines_missed", struck && plan.accident == Accident::rollback_data && host == plan.victim &&
                                  happened(plan.hosts[host].name + " deletes ")},
      {"spool_full", outage && small_spool},
      {"stream_renewed", struck},
      {"streams_held", outage && small_spool},
      {"upstream_refuses", outage && !plan.group_of(host).targets.empty()},
      {"upstream_strict_waits", outage && plan.group_of(host).strict},
      {"upstream_unreachable", outage}};
  return causes.contains(code) && causes.at(code);
}

AuditCheck::Rows AuditCheck::rows_of(Stage& stage) {
  Rows out;
  for (size_t group = 0; group < stage.plan.groups.size(); ++group) {
    tally::Auditor* first = nullptr;
    std::vector<tally::View> others;
    for (const size_t host : stage.plan.hosts_of(group)) {
      tally::Auditor* const auditor = auditor_of(stage.hosts[host]);
      if (auditor && first) std::ranges::move(auditor->views(), std::back_inserter(others));
      if (!first) first = auditor;
    }
    if (!first) continue;
    for (const tally::Row& row : first->compare_all(others)) out[flow_of(group, row)] = row;
  }
  return out;
}

/// The cases of docs/audit.md in which no node has the answer.
bool AuditCheck::may_be_open(const Flow& flow) const {
  const Deployment& plan = stage_.plan;
  const size_t victim = plan.hosts[plan.victim].group, origin = groups_.at(flow.origin);
  const auto went_back = [this](size_t host) { return stage_.hosts[host].clock_went_back; };
  if (std::ranges::any_of(plan.hosts_of(origin), went_back)) return true;
  if (plan.accident == Accident::none || !plan.reaches(origin, victim) || !plan.reaches(victim, flow.destination))
    return false;
  const bool may_return = plan.accident == Accident::removal || plan.accident == Accident::replacement;
  if (plan.accident == Accident::clone) return true;
  const bool without_files = victim == flow.destination && !plan.groups[victim].targets.contains(TargetKind::files);
  return victim == origin || may_return || without_files;
}

/// Returns the counts of the target of each group that has got the least.
std::map<Flow, FlowCounts> AuditCheck::truth() const {
  std::map<Flow, FlowCounts> out;
  for (const auto& [flow, counts] : stage_.ledger.counts()) {
    const size_t group = stage_.plan.destinations[flow.destination].group;
    if (!groups_.contains(flow.origin) || groups_.at(flow.origin) == group) continue;
    FlowCounts& least = out.try_emplace({group, flow.origin, flow.category}, counts).first->second;
    if (counts.arrived < least.arrived) least = counts;
  }
  return out;
}

std::vector<std::string> AuditCheck::faults(std::map<std::string, uint64_t>& totals) const {
  std::vector<std::string> out;
  Rows all = rows();
  for (const auto& each : truth()) {
    const Flow& flow = each.first;
    const FlowCounts& counts = each.second;
    const tally::Row& row = all[flow];
    const auto fault = [&](const std::string& kind) {
      out.push_back(fmt::format("audit: {} at {} for {} of {}", kind, stage_.plan.groups[flow.destination].name,
                                flow.category, describe_row(row, counts)));
    };
    const uint64_t absent = counts.produced - counts.arrived;
    const Deployment& plan = stage_.plan;
    // A publisher of the twin run has sent messages of which this ledger has no record.
    const bool unrecorded = plan.accident == Accident::resume && flow.category == name_of(InputKind::mqtt);
    const uint64_t repeated =
        counts.offered_again + (unrecorded ? tally::excess(row.taken.value_or(0), counts.produced) : 0);
    const uint64_t destroyed =
        plan.accident == Accident::none ? 0 : absent - excused(counts, Excuse::filter) + repeated;
    // A second path can bring a copy of an event that was rightly missed. So can a sender's spare copies, if a restore
    // has taken the event out of the files of the destination itself.
    const bool restored_here = (plan.accident == Accident::rollback || plan.accident == Accident::rollback_data) &&
                               plan.hosts[plan.victim].group == flow.destination;
    const bool may_recover = restored_here || (plan.accident != Accident::none &&
                                               count_paths(plan, {groups_.at(flow.origin)}, flow.destination) > 1);
    const uint64_t alarmed =
        std::max(row.missing, !may_recover && missing_most_.contains(flow) ? missing_most_.at(flow) : 0);
    const uint64_t maybe_taken = counts.produced - counts.acknowledged;
    if (alarmed > destroyed) fault("false alarm of " + std::to_string(alarmed));
    // The last machine with the id of a stale origin is gone, or a relay with events of it.
    const bool stale = row.state == tally::State::stale && !row.retired;
    if (stale && !may_be_open(flow)) fault("stale");
    if (row.state == tally::State::unknown && !row.retired) ++totals[kUnknownRows];
    const bool open = row.state == tally::State::unknown || row.on_the_way + row.unknown + row.elsewhere > 0;
    if (open && !may_be_open(flow)) fault("no answer");
    // An origin that loses its disk forgets the events beyond its last tally.
    const bool forgets = stage_.plan.accident != Accident::none &&
                         stage_.plan.hosts[stage_.plan.victim].group == groups_.at(flow.origin);
    const uint64_t reported = row.missing + row.dropped + row.on_the_way + row.unknown + row.unverified;
    if (!forgets && row.taken && reported + maybe_taken + counts.arrived_again < absent) fault("silent loss");
    const bool exact = reported <= absent && reported + maybe_taken >= absent;
    ++totals[open                 ? kRowsWithoutAnswer
             : row.unverified > 0 ? "audit rows with an unverified period"
             : exact              ? "audit rows exact"
                                  : "audit rows within bounds"];
    ++totals[kRows];
    totals["audit missing"] += row.missing;
  }
  return out;
}

/// Waits until the rows agree with the ledger, and no row changes by time alone. Returns true if one has no answer.
bool AuditCheck::settle() {
  const auto is_provisional = [](const auto& each) { return each.second.provisional; };
  std::map<std::string, uint64_t> totals;
  int agreed = 0;
  for (int second = 0; second < kTallySecondsMax && agreed < kAgreementsNeeded; ++second) {
    run_.pass_second();
    if (second % 4 != 3) continue;
    totals.clear();
    agreed = faults(totals).empty() && std::ranges::none_of(rows(), is_provisional) ? agreed + 1 : 0;
  }
  return totals.contains(kRowsWithoutAnswer);
}

void AuditCheck::finish(std::map<std::string, uint64_t>& totals) {
  std::map<std::string, uint64_t> before;
  const bool open = settle();
  std::vector<std::string> found = faults(before);
  totals["audit rows that need an operator"] += before[kRowsWithoutAnswer];
  if (open && found.empty()) {
    run_.retire_machine();
    run_.send_more();
    settle();
    for (const StageHost& host : stage_.hosts)
      if (tally::Auditor* const auditor = auditor_of(host)) auditor->resolve(tally::kUnconfirmedAlarm, "");
    run_.send_more();
    settle();
  }
  const uint64_t unknown = totals[kUnknownRows] + before[kUnknownRows];
  for (std::string& line : found.empty() ? faults(totals) : found) run_.complain(std::move(line));
  totals[kUnknownRows] = unknown;
  for (const auto& [what, count] : asked_) totals[what] += count;
}

}  // namespace ph::sim
