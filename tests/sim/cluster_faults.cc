#include "sim/cluster_faults.h"

#include <algorithm>
#include <bit>
#include <set>
#include <utility>

namespace ph::sim {
namespace {

constexpr Duration kRowWrite = 1s;        // from the decision of a node until all nodes have its row
constexpr Duration kDialAfter = 3s;       // of a cut: the nodes may have closed their connections, and dial
constexpr Duration kLostDial = 6s;        // an attempt to connect that a cut has lost ends after 5 s
constexpr Duration kUnknownPeerMax = 6s;  // a starting node waits so long for a silent peer,
constexpr Duration kTableWaitMax = 30s;   // and so long for a table that it needs

/// Returns the time that the nodes need after the end of a fault.
Duration recovery_time(Faults::Kinds kind) {
  switch (kind) {
    case Faults::kDisk:  // a failed write is repeated after 1 s
      return 1500ms;
    case Faults::kTables:  // a write can commit 5 s after its timeout
      return 7s;
    default:  // TCP repeats after 1.5 s at most; then the nodes connect, and exchange tables and copies
      return 3s;
  }
}

std::vector<Nodes> each_node(Nodes nodes) {
  std::vector<Nodes> out;
  for (; nodes != 0; nodes &= nodes - 1) out.push_back(Nodes{1} << std::countr_zero(nodes));
  return out;
}

}  // namespace

void Faults::begin(Kinds kind, Nodes nodes, Instant now, const std::string& source) {
  list_.push_back({kind, nodes, {now}, kNever, source});
}

void Faults::end(Kinds kinds, Nodes nodes, Instant now, const std::string& source) {
  for (Fault& f : list_) {
    if (f.ended != kNever || !f.is(kinds, nodes) || (!source.empty() && f.source != source)) continue;
    f.ended = now;
    const bool dialed = f.kind == kCut && (any(kSilence & ~kCut, f.nodes, {f.time.from, now}) ||
                                           struck(kCut, f.nodes, {now - kDialAfter - 1s, now - kDialAfter}));
    f.time.until = now + (dialed ? kLostDial : recovery_time(f.kind));
  }
}

void Faults::add(Kinds kind, Nodes nodes, Interval time) {
  list_.push_back({kind, nodes, {time.from, time.until + recovery_time(kind)}, time.until});
}

void Faults::set_replicas(Nodes node, Nodes replicas, Instant now) {
  for (Replica& replica : replicas_)
    if (replica.of == node && replica.time.until == kNever) replica.time.until = now + kRowWrite;
  for (const Nodes on : each_node(replicas)) replicas_.push_back({node, on, {now - kRowWrite}});
}

void Faults::recovered(Instant now) {
  for (Fault& f : list_) {
    f.ended = std::min(f.ended, now);
    f.time.until = std::min(f.time.until, now);
  }
}

// --- questions

int Faults::count(Kinds kinds, Nodes nodes, Interval time) const {
  int out = 0;
  for (const Fault& f : list_) out += f.is(kinds, nodes) && f.time.overlaps(time);
  return out;
}

bool Faults::struck(Kinds kinds, Nodes nodes, Interval time) const {
  return std::ranges::any_of(
      list_, [&](const Fault& f) { return f.is(kinds, nodes) && time.overlaps({f.time.from, f.ended}); });
}

Instant Faults::calm(Nodes nodes, Instant time, Kinds kinds) const {
  for (Instant before = kNever; std::exchange(before, time) != time;)
    for (const Fault& f : list_)
      if (f.is(kinds, nodes) && f.time.from <= time) time = std::max(time, f.time.until);
  return time;
}

std::vector<Interval> Faults::intervals(Kinds kinds, Nodes nodes) const {
  std::vector<Interval> out;
  for (const Fault& f : list_)
    if (f.is(kinds, nodes)) out.push_back({f.time.from, f.ended});
  return out;
}

// --- faults that follow from others

bool Faults::has_tables(const Replication& cluster, Nodes node, Instant time) const {
  int reached = 0;
  for (const Nodes core : each_node(cluster.cores))
    reached += !any(kProcess | kFreeze, core & ~node, {time, time}) && !any(kCut, node | core, {time, time});
  return 2 * reached > std::popcount(cluster.cores) && !any(kTables, kAllNodes, {time, time});
}

bool Faults::can_replace_replica(const Replication& cluster, Nodes node, Instant time) const {
  if (!has_tables(cluster, node, time)) return false;
  if ((cluster.required & node) == 0) return true;
  int usable = 0;
  for (const Nodes core : each_node(cluster.cores & ~node))
    usable += !any(kAny, core, {time, time}) && !any(kCut | kConnection, node | core, {time, time}) &&
              has_tables(cluster, core, time);
  return usable >= cluster.replicas;
}

/// The predicate may change only at the beginning or end of a fault.
template <class Predicate>
std::vector<Interval> Faults::times_when(const Predicate& holds) const {
  std::set<Instant> changes;
  for (const Fault& f : list_) changes.insert({f.time.from, f.time.until + 1ns});
  std::vector<Interval> out;
  for (const Instant time : changes) {
    const bool open = !out.empty() && out.back().until == kNever;
    if (holds(time) == open) continue;
    if (open)
      out.back().until = time;
    else
      out.push_back({time});
  }
  return out;
}

void Faults::derive_for_replicas(const Replication& cluster, Nodes node, std::vector<Fault>& derived) const {
  const auto add_derived = [&](Kinds kind, Nodes nodes, Interval time) {
    derived.push_back({kind, nodes, time, time.until});
  };
  const auto stuck = times_when([&](Instant time) { return !can_replace_replica(cluster, node, time); });
  const auto stale = times_when([&](Instant time) { return !has_tables(cluster, node, time); });
  for (const Fault& f : list_) {
    const Nodes other = f.nodes & ~node;
    if (!f.is(kAny, kAllNodes) || std::popcount(other) > 1) continue;
    // A node without current tables has no link to the new shards of a failover.
    for (const Interval& time : stale)
      if (f.kind == kFailover && other != 0 && time.overlaps(f.time))
        add_derived(kConnection, node | other, {f.time.from, time.until + kRowWrite});
    if (other != 0 && (f.kind == kFailover || (other & cluster.cores) == 0)) continue;
    for (const Interval& time : stuck)
      if (time.overlaps(f.time)) add_derived(kQuorum, node, {std::max(time.from, f.time.from), time.until + kRowWrite});
    // With required replicas, any core can replace a silent one at once.
    Interval as_replica{kNever, {}};
    for (const Replica& replica : replicas_)
      if (replica.of == node && replica.on == other && replica.time.overlaps(f.time))
        as_replica = {std::min(as_replica.from, replica.time.from), std::max(as_replica.until, replica.time.until)};
    if (other != 0 && (cluster.required & node) != 0) as_replica = f.time;
    if (as_replica.from != kNever)
      add_derived(kReplica, node, {std::max(as_replica.from, f.time.from), std::min(as_replica.until, f.time.until)});
  }
}

void Faults::derive(const Replication& cluster) {
  std::vector<Fault> derived;
  for (const Nodes node : each_node(cluster.replicas > 0 ? cluster.nodes : 0))
    derive_for_replicas(cluster, node, derived);
  list_.insert(list_.end(), derived.begin(), derived.end());
  for (const Fault& f : std::vector(list_)) {
    if (!f.is(kCrash, kAllNodes)) continue;
    // The links of a replicated shard begin with its term. A peer that cannot write its journal sends no table.
    const Instant linked = calm(f.nodes, f.ended, kQuorum);
    const bool needs_table = cluster.replicas > 0 || any(kDisk, kAllNodes, {linked, linked + kUnknownPeerMax});
    const Instant ready = std::min(calm(kAllNodes, linked, kAny & ~kStart),
                                   linked + (needs_table ? kTableWaitMax : kUnknownPeerMax) + 1s);
    list_.push_back({kStart, f.nodes, {f.ended, ready}, ready});
  }
}

}  // namespace ph::sim
