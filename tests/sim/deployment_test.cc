// Deployments and operators that a seed generates (deployment_run.h). seeds.h describes the environment.
#include <gtest/gtest.h>
#include <algorithm>
#include <cstdlib>

#include "base/join.h"
#include "sim/deployment_audit.h"
#include "sim/deployment_retained.h"
#include "sim/deployment_run.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

constexpr const char* kDeploymentCommand = "tools/dev sim --deployments --seed ";
constexpr uint64_t kSampleSeeds = 100;
// One wiped edge can leave six audit rows without an answer, which is 2 % of the rows of 100 seeds. And any change of
// the timing redraws each run, which moves the share of unknown rows in 200 seeds by up to 2 % of all rows.
constexpr uint64_t kDeliverySeeds = 400;
constexpr uint64_t kPresenceSeeds = 20;
constexpr uint64_t kUnansweredPercentMax = 5;
// Before any remedy. It is about 10 %, and no running node has the answer to these rows: 4 % are of clones that still
// run, 3 % of receivers that have left with their events, and 3 % of wiped origins and receivers.
constexpr uint64_t kUnknownPercentMax = 13;
constexpr uint64_t kRowsForShare = 250;  // fewer rows, as of a single seed, have no meaningful share

Deployment drawn_deployment(uint64_t seed, bool with_sites = true) {
  Random random(seed ^ 0xDE9107);
  Deployment plan = random_deployment(random);
  if (with_sites) add_sites(plan, random);
  if (with_sites) add_operations(plan, random);
  return plan;
}

/// Eight seeds of fifteen have the default timers, and default settings too.
Deployment deployment_of(uint64_t seed) {
  Deployment plan = drawn_deployment(seed);
  Random random(seed ^ 0xDEFA17);
  if (World(seed).default_timers && seed % 5 != 0) use_defaults(plan, random);
  plan.old_snapshot = plan.accident == Accident::resume && random.chance(0.5);
  return plan;
}

std::map<Flow, FlowCounts> run_seed(uint64_t seed, Deployment plan, std::map<std::string, uint64_t>& totals) {
  DeploymentRun run(seed, std::move(plan));
  running_command.insert(0, run.stage().plan.to_string());  // for a crash; PH_SIM_LOG=1 adds the actions
  AuditCheck audit(run);
  const std::vector<std::string>& complaints = run.run();
  run.order().count(totals);
  if (run.sites()) run.sites()->count(totals);
  if (run.presence()) run.presence()->count(totals);
  totals["ids"] += run.stage().ledger.ids();
  if (complaints.empty()) audit.finish(totals);
  EXPECT_TRUE(complaints.empty()) << join_texts(complaints, "\n") << "\n" << run.describe();
  print_trace(run.stage().world.trace());
  return run.stage().ledger.counts();
}

TEST(Deployments, each_acknowledged_event_arrives) {
  std::map<std::string, uint64_t> totals;
  for_each_seed(kDeploymentCommand, seed_range(number_from("PH_SIM_SEEDS", kDeliverySeeds)), [&](uint64_t seed) {
    for (const auto& [flow, counts] : run_seed(seed, deployment_of(seed), totals)) {
      totals["arrived"] += counts.arrived;
      totals["lost"] += counts.lost;
      for (const auto& [why, events] : counts.excused) totals[kExcuseNames[static_cast<size_t>(why)]] += events;
    }
  });
  for (const auto& [fate, events] : totals) std::puts((fate + ": " + std::to_string(events)).c_str());
  if (totals[AuditCheck::kRows] >= kRowsForShare) {
    EXPECT_LT(totals[AuditCheck::kRowsWithoutAnswer] * 100, totals[AuditCheck::kRows] * kUnansweredPercentMax);
    EXPECT_LT(totals[AuditCheck::kUnknownRows] * 100, totals[AuditCheck::kRows] * kUnknownPercentMax);
  }
}

/// The sample has few edges that resume from a snapshot of their memory, and then crash or lose power.
void run_resumed_edges(SeedRange seeds, bool old_snapshot) {
  std::map<std::string, uint64_t> totals;
  for_each_seed(kDeploymentCommand, seeds, [&](uint64_t seed) {
    Random random(seed);
    Deployment plan;
    while (plan.accident != Accident::resume || plan.victim != 0) plan = random_deployment(random);
    plan.power_cuts = plan.envelopes = true;
    plan.old_snapshot = old_snapshot;
    run_seed(seed, plan, totals);
  });
}

TEST(Deployments, a_resumed_edge_without_a_hardware_clock_fails_at_once) {
  run_resumed_edges(seed_range(number_from("PH_SIM_SEEDS", kSampleSeeds)), false);
}

/// The pages of the receiver have no sample at the positions of the first new events. Only its recent samples do.
TEST(Deployments, an_edge_that_resumes_from_an_old_snapshot_fails_at_once) {
  run_resumed_edges(seed_range(number_from("PH_SIM_SEEDS", 20), 41), true);
}

/// The sample has few breaks of the counts that the audit compares.
TEST(Deployments, the_audit_misses_no_event_across_a_break) {
  const auto receives = [](const Deployment& plan) { return plan.group_of(plan.victim).next.empty(); };
  const std::function<bool(const Deployment&)> breaks[] = {
      [](const Deployment& plan) { return plan.wrong_clocks && plan.hosts_of(plan.groups.size() - 1).size() > 1; },
      [](const Deployment& plan) { return plan.accident == Accident::rollback_data && plan.victim == 0; },
      [](const Deployment& plan) { return plan.accident == Accident::rollback && plan.victim == 0; },
      [](const Deployment& plan) { return plan.accident == Accident::clone && plan.victim == 0; },
      [&](const Deployment& plan) { return plan.accident == Accident::clone && receives(plan); }};
  std::map<std::string, uint64_t> totals;
  for_each_seed(kDeploymentCommand, seed_range(number_from("PH_SIM_SEEDS", kSampleSeeds)), [&](uint64_t seed) {
    Deployment plan;
    for (uint64_t n = seed << 16; plan.groups.size() < 2 || !breaks[seed % std::size(breaks)](plan); ++n)
      plan = deployment_of(n);
    run_seed(seed, plan, totals);
  });
}

/// Devices change the timing of a run, so they have deployments of their own. Each second one has several relays, whose
/// backlogs and spare copies bring wills out of order. A clone of the edge is left out, because it has the wills of its
/// original, and publishes them at its start.
Deployment deployment_with_presence(uint64_t seed) {
  const auto fits = [seed](const Deployment& plan) {
    if (!plan.has_sites() || (plan.accident == Accident::clone && plan.strikes(0))) return false;
    const bool has_relays = !plan.groups[1].shares && !plan.is_one_machine(1);
    return plan.is_one_machine(plan.groups.size() - 1) && (has_relays || seed % 2 == 0);
  };
  uint64_t n = seed << 16;
  while (!fits(deployment_of(n))) ++n;
  Deployment plan = deployment_of(n);
  Random random(seed ^ 0x3117);
  add_presence(plan, random);
  return plan;
}

TEST(Deployments, other_sites_learn_which_devices_are_connected) {
  std::map<std::string, uint64_t> totals;
  for_each_seed(kDeploymentCommand, seed_range(number_from("PH_SIM_SEEDS", kPresenceSeeds)),
                [&](uint64_t seed) { run_seed(seed, deployment_with_presence(seed), totals); });
  for (const auto& [what, count] : totals)
    if (what.starts_with("presence")) std::puts((what + ": " + std::to_string(count)).c_str());
  EXPECT_GT(totals["presence at other sites: wills of an outage"], 0U);
}

/// Cases that are too rare for the sample. A change of the generator gives these seeds other deployments.
/// They run without sites, whose clients would change the times of the operator's actions.
TEST(Deployments, seeds_that_once_failed) {
  constexpr uint64_t kSeeds[] = {
      111,   // an edge resumes from a snapshot of its memory
      146,   // a clone runs beside its original
      197,   // a receiver without files is rolled back while events flow
      260,   // a stream is renewed after its file has vanished
      431,   // a restored relay gives one event its old position again
      640,   // pods vanish that the agent has no descriptor of
      482,   // a far acknowledgement in a mesh
      1214,  // the volume of an edge is rolled back
      1589,  // a receiver is wiped while its address is mistyped
      1734,  // a clone settles positions at another relay
      1992,  // a relay has divided a block of pod lines, and the next relay is removed
      2120,  // a clone has other lines in a masked tail copy
      2215,  // a relay in front of a mesh is wiped
      2310,  // a receiver is replaced that has a divided block
      2493,  // a relay is rolled back that has a divided block
      2560,  // as 2310, with files beside the server
      3171,  // a receiver without files is wiped
      3858,  // a receiver is removed that has a divided block
      4398,  // events of a wiped relay arrive after the tally of its successor
  };
  std::map<std::string, uint64_t> totals;
  for (const uint64_t seed : kSeeds)
    if (number_from("PH_SIM_SEED", seed) == seed)
      for_each_seed(kDeploymentCommand, {seed, seed + 1}, [&](uint64_t) {
        Deployment plan = drawn_deployment(seed, false);
        for (const bool short_timers : {true, false}) {
          plan.short_timers = short_timers;
          run_seed(seed, plan, totals);
        }
      });
}

TEST(Deployments, seeds_with_sites_that_once_failed) {
  constexpr uint64_t kSeeds[] = {
      9000092,   // a route is renamed between two copies of an event, and its queue is moved
      9000238,   // a duplicate after a renamed route hides a loss
      9000619,   // an event after a step back of the clock looks like a surplus during an outage
      9000691,   // an origin starts with an earlier time, behind a dead relay
      9001100,   // as 9000092
      9001374,   // a slower path brings a watermark without the position of a new stream
      9001388,   // the clock is set back after a rotation was compressed, and the agent restarts
      9001609,   // a clone and its original take turns
      9001667,   // a relay with two upstreams is wiped before its first tally has left
      9001786,   // the same in front of a mesh
      13000613,  // as 9001388, with a reload
      13001029,  // a route is renamed whose filters have dropped all its events
      14000436,  // the clock of an origin is set back behind a dead relay, whose tally then hides a loss
      14001210,  // a datacenter is restored while a retained value waits for the acknowledgement of another one
      15000456,  // a filter drops its first event while the cursor of a delivered one is not stored yet
      15000485,  // a relay with two upstreams is rolled back to the time before its first event
      15001620,  // as 15000485, behind another relay
      15001711,  // as 15000485, with a group of receivers
      16001764,  // an edge resumes from a snapshot of its memory, and crashes before its link connects
      16001949,  // a restored relay sends an event again, through another node of a group
      17000740,  // the clock of a receiver is set forward while events seem to be a surplus
      15000058,  // a wiped edge with a slow clock writes a retained topic while its datacenter has no power
      21000214,  // an edge whose clock was set back loses power with retained values in its spool
      21000759,  // as 15000058, and the old value returns to the wiped node
      21000999,  // a reload follows a start that has found its log compressed
      21001384,  // a clone settles the positions that its original has sent to other receivers
      22001414,  // a second path brings lost events after the clock of their origin was set back
      22005764,  // an origin counts events twice whose route was renamed, and its receiver is wiped
      22006949,  // a wrong answer of the audit without an accident
      23003620,  // the same after the data of an edge is rolled back
      23009066,  // the same with wrong clocks, after the data of a relay is rolled back
      24004814,  // the same with wrong clocks, after one of several relays is wiped
      24008638,  // the same with a cloned receiver
      22007529,  // the first watermark of a clone follows a surplus of its original
      23008815,  // a relay is lost with retained values, while the link to the other one stays open
      25000214,  // with wrong clocks, two sites measure the ages of two retained values differently
      25001211,  // the same
      23001661,  // the same
      12000201,  // the same
      25004279,  // the copy of a retained value overtakes an earlier message of its publisher on another worker
      23010619,  // the order of messages after their origin is wiped
      23012949,  // the same
  };
  std::map<std::string, uint64_t> totals;
  for (const uint64_t seed : kSeeds)
    if (number_from("PH_SIM_SEED", seed) == seed)
      for_each_seed(kDeploymentCommand, {seed, seed + 1},
                    [&](uint64_t) { run_seed(seed, drawn_deployment(seed), totals); });
}

TEST(Deployments, seeds_of_the_sample_that_once_failed) {
  constexpr uint64_t kSeeds[] = {
      96000089,  // a resumed relay gets one of its events again, at the position of a receiver's checkpoint
      61000281,  // a renewed file is read again while a younger rotation waits in the window
      61000348,  // an address is added while lines wait at the other one
      61000878,  // an edge restarts after a failover, while the spare relay has a backlog
      62000295,  // a power cut renews a stream whose messages wait at one of three relays
      62000445,  // new lines pass for earlier ones, by the count of another upstream
      62001322,  // a server denies a request of a moved queue, and accepts the next one of the new queue
      62001604,  // a receiver restarts with a line that is just older than the last watermark
      62001655,  // far acknowledgements of one publisher arrive in another order
      62001912,  // the receivers of a restored edge return one after the other
      63000178,  // a route is renamed after the clock was set back, and a receiver with two paths is wiped
      63000583,  // one of two upstreams that lead to a receiver has no answer
      63001229,  // a tally leaves after a reload, before the scan has reached all files
      63001584,  // two rotations are compressed at once, the younger one first
      63001998,  // as 62000445
      64000300,  // the events of a clone take the place of those that a relay has dropped
      64000436,  // the tally of one upstream does not vouch for the arrivals of another one
      64001577,  // a denied category is parked in a moved queue, and the server accepts it again
      65001496,  // a relay drops events that their restored origin has forgotten
      65001640,  // the period of an origin is closed, and its clone has another clock
      66000576,  // a slower path brings the tallies of only one of two clones
      66001360,  // an edge resumes from an old snapshot, and takes events while its relay is down
      66001987,  // the path over a cloned relay brings a later tally than the others
      67001048,  // a wiped receiver loses duplicates together with other events
      68000731,  // an event that a resumed origin has forgotten stands in for one that it drops
      67001218,  // a compressed rotation is deleted just before a reload, while its lines wait
      67001583,  // the same before a restart
      65000679,  // a receiver reloads while its server is unreachable
      66000213,  // a relay with a backlog reloads
      66000506,  // the same
      66001533,  // an edge loses power after a failover, while both relays have a backlog of its log
      67000639,  // the clock is set back between two source files, while the agent is stopped
      65000382,  // the program of a clone continues in the source files of its original
      66001889,  // an OTLP request has lines of a node and of its clone
      67001795,  // the data of an edge is rolled back to a position in a log that has been deleted
      67001956,  // the same
      68001707,  // the same
      70000784,  // the files of a log take different connections to an LSD server
      92000284,  // a surplus was measured against the outdated count of a clone
  };
  std::map<std::string, uint64_t> totals;
  for (const uint64_t seed : kSeeds)
    if (number_from("PH_SIM_SEED", seed) == seed)
      for_each_seed(kDeploymentCommand, {seed, seed + 1},
                    [&](uint64_t) { run_seed(seed, deployment_of(seed), totals); });
}

TEST(Deployments, the_sample_has_each_input_target_and_accident) {
  std::set<InputKind> inputs;
  std::set<TargetKind> targets;
  std::set<Accident> accidents;
  for (uint64_t seed = 1; seed <= kSampleSeeds; ++seed) {
    const Deployment plan = deployment_of(seed);
    accidents.insert(plan.accident);
    inputs.insert(plan.groups[0].inputs.begin(), plan.groups[0].inputs.end());
    for (const Destination& destination : plan.destinations) targets.insert(destination.kind);
  }
  EXPECT_EQ(inputs.size(), kInputNames.size());
  EXPECT_EQ(targets.size(), kTargetNames.size());
  EXPECT_EQ(accidents.size(), kAccidentNames.size());
}

TEST(Deployments, half_of_the_sample_has_default_settings) {
  uint64_t defaults = 0, lost_relays = 0, two_paths = 0, restarts = 0;
  for (uint64_t seed = 1; seed <= kSampleSeeds; ++seed) {
    const Deployment plan = deployment_of(seed);
    if (!plan.defaults) continue;
    ++defaults;
    const Group& victim = plan.group_of(plan.victim);
    const bool loses_disk = plan.accident != Accident::none && plan.accident < Accident::clone;
    lost_relays += loses_disk && plan.hosts[plan.victim].group > 0 && !victim.next.empty();
    const std::vector<size_t>& next = plan.groups[0].next;
    two_paths += next.size() > 1 && plan.reaches(next.front(), next.back());
    restarts += plan.restarts > 0;
  }
  EXPECT_GE(2 * defaults, kSampleSeeds);
  EXPECT_GE(lost_relays, 5U);
  EXPECT_GE(two_paths, 3U);
  EXPECT_GE(restarts, 1U);
}

TEST(Deployments, the_sample_has_each_kind_of_site) {
  std::map<std::string, int> seeds;
  for (uint64_t seed = 1; seed <= kSampleSeeds; ++seed) {
    const Deployment plan = deployment_of(seed);
    if (!plan.has_sites()) continue;
    seeds["a late route"] += plan.hosts[0].awaits_route;
    seeds["wrong clocks"] += plan.wrong_clocks;
    seeds["three sites"] += std::ranges::count_if(plan.groups, &Group::shares) == 3;
    for (size_t i = 1; i < plan.groups.size(); ++i) {
      const Group& group = plan.groups[i];
      seeds["several workers"] += group.workers > 1;
      seeds["a mirror"] += group.mirrors;
      seeds["several relays"] += !group.shares && !plan.is_one_machine(i);
      seeds["an accident of a relay"] += !group.shares && plan.strikes(i);
      seeds["an accident of a far site"] += group.shares && plan.is_one_machine(i) && plan.strikes(i);
      seeds["an accident of a mirrored edge"] += group.mirrors && plan.strikes(0);
    }
  }
  EXPECT_EQ(seeds.size(), 9U);
  for (const auto& [kind, count] : seeds) EXPECT_GE(count, 3) << kind;
}

TEST(Deployments, the_model_of_one_broker_allows_only_values_that_can_be_the_last) {
  using Values = std::set<std::string>;
  const auto write = [](const char* value, size_t origin, Duration at, bool certain = true) {
    return RetainedWrite{value, origin, origin, Instant{} + at, Instant{} + at, certain};
  };
  EXPECT_EQ(allowed_values({}), Values{""});
  EXPECT_EQ(allowed_values({write("on", 1, 0s), write("off", 1, 0s)}), Values{"off"});
  EXPECT_EQ(allowed_values({write("on", 1, 0s), write("", 1, 0s)}), Values{""});
  EXPECT_EQ(allowed_values({write("on", 1, 0s), write("off", 2, 5s)}), Values{"off"});
  EXPECT_EQ(allowed_values({write("on", 1, 0s), write("off", 2, 1s)}), (Values{"on", "off"}));
  EXPECT_EQ(allowed_values({write("on", 1, 0s), write("off", 1, 9s, false)}), (Values{"on", "off"}));
  EXPECT_EQ(allowed_values({write("on", 1, 0s, false)}), (Values{"", "on"}));
}

TEST(Deployments, the_ledger_reports_events_that_vanish_without_an_excuse) {
  const RunningSeed running(kDeploymentCommand, 1);
  DeploymentRun run(1, {.groups = {{.name = "gw", .inputs = {InputKind::spool}, .targets = {TargetKind::files}}},
                        .hosts = {{.name = "gw"}},
                        .destinations = {Destination{}}});
  ASSERT_EQ(run.run(), std::vector<std::string>());
  Node& node = *run.stage().hosts[0].node;
  const DeliveryLedger& ledger = run.stage().ledger;
  const Flow flow{0, node.id(), "spool"};
  EXPECT_EQ(ledger.counts().at(flow).arrived, ledger.events().size());
  remove_tree(node.files(), "/events");
  EXPECT_EQ(ledger.counts().at(flow).lost, ledger.events().size());
  EXPECT_EQ(ledger.losses().size(), 1U);
}

/// With PH_SIM_MUTANT, the program has a mutant of audit_mutants.toml, which drops one block without a trace.
TEST(Deployments, the_audit_reports_exactly_the_events_that_a_mutant_drops) {
  const RunningSeed running(kDeploymentCommand, 1);
  DeploymentRun run(1, {.groups = {{.name = "gw", .inputs = {InputKind::spool, InputKind::http}, .next = {1}},
                                   {.name = "relay", .next = {2}},
                                   {.name = "dc", .targets = {TargetKind::http}}},
                        .hosts = {{"gw", 0}, {"relay", 1}, {"dc", 2}},
                        .destinations = {{2, TargetKind::http}}});
  const AuditCheck audit(run);
  run.run();
  for (int second = 0; second < 60; ++second) run.pass_second();
  const AuditCheck::Rows rows = audit.rows();
  uint64_t lost = 0;
  for (const auto& [flow, counts] : run.stage().ledger.counts()) {
    const tally::Row& row = rows.at({2, flow.origin, flow.category});
    EXPECT_EQ(row.missing + row.unconfirmed, counts.lost) << flow.category << ": " << row.reason;
    lost += counts.lost;
  }
  EXPECT_EQ(lost > 0, std::getenv("PH_SIM_MUTANT") != nullptr) << lost;
}

TEST(Deployments, the_same_seed_is_the_same_run) {
  const auto trace = [](uint64_t seed) {
    DeploymentRun run(seed, deployment_of(seed));
    run.run();
    return std::pair(run.stage().world.trace(), run.describe());
  };
  for_each_seed(kDeploymentCommand, seed_range(2), [&](uint64_t seed) { EXPECT_EQ(trace(seed), trace(seed)); });
}

}  // namespace
}  // namespace ph::sim
