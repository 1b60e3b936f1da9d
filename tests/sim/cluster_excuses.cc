#include "sim/cluster_excuses.h"

#include <algorithm>
#include <bit>
#include <set>

#include "codec/mqtt/text.h"

namespace ph::sim {
namespace {

constexpr Duration kPeerAckWait = 2s;    // of a PUBACK for a peer
constexpr Duration kReplicaWait = 2s;    // of a batch for a silent replica
constexpr Duration kRoutesWait = 250ms;  // of a SUBACK for a peer
constexpr Duration kFenceWait = 4s;
constexpr Duration kCommitMax = 250ms;  // without a fault
constexpr Duration kRowDelay = 50ms;    // without a fault
constexpr Duration kWillTick = 600ms;   // until a worker has looked for due wills
constexpr ByteView kGroup = "$share/group/";
constexpr Faults::Kinds kWritesWait = Faults::kDisk | Faults::kFreeze | Faults::kReplica | Faults::kQuorum;

Instant answered(const Visit& v) {
  return std::min(v.accepted, v.ended);
}

Nodes all_hosts(const ClientHistory& client) {
  return hosts_of(client, 0, client.visits.size() - 1);
}

/// Returns the visit in which the session of this visit has subscribed; null if it has had no SUBACK yet.
const Visit* subscription_of(const ClientHistory& client, size_t visit) {
  const Visit* found = nullptr;
  for (const Visit& v : std::span(client.visits).first(visit + 1)) {
    if (v.accepted != kNever && !v.session_present) found = nullptr;
    if (!found && v.subscribed != kNever) found = &v;
  }
  return found;
}

/// Returns the first limit whose condition holds.
Excuse first_of(std::initializer_list<std::pair<bool, Excuse>> cases) {
  for (const auto& [applies, excuse] : cases)
    if (applies) return excuse;
  return nullptr;
}

}  // namespace

bool is_member(const ClientHistory& client) {
  return client.options.filter.starts_with(kGroup);
}

bool subscribes(const ClientHistory& client, const std::string& topic) {
  const ByteView filter = ByteView(client.options.filter).substr(is_member(client) ? kGroup.size() : 0);
  return !filter.empty() && mqtt::matches(filter, topic);
}

bool ends_sessions(const ClientHistory& client) {
  for (const Visit& v : client.visits)
    if (v.clean || v.ending == Ending::session_ended) return true;
  return false;
}

Nodes hosts_of(const ClientHistory& client, size_t first, size_t last) {
  Nodes out = 0;
  for (size_t i = first; i <= last; ++i)
    if (client.visits[i].sent_connect) out |= node_of(client.visits[i].host);
  return out;
}

Instant effective_from(const ClientHistory& subscriber, const Visit& subscription) {
  if (subscriber.options.durable) return subscription.subscribed;
  return subscription.subscribed + (subscription.subscribed - subscription.accepted >= kRoutesWait ? kDelayMax : 0s);
}

Excuses::Excuses(const ClusterHistory& run) : run_(run), faults_(run.faults) {
  for (const ClientHistory* client : run_.clients) {
    std::vector<Interval>& splits = splits_[client];
    for (size_t i = 1; i < client->visits.size(); ++i) {
      const Visit& v = client->visits[i];
      if (!v.sent_connect || v.session_present || !may_be_absent(*client, i)) continue;
      const Nodes nodes = with_successors(all_hosts(*client), {{}, faults_.calm(kAllNodes, answered(v))});
      splits.push_back({v.began, faults_.calm(nodes, answered(v)) + kDelayMax});
    }
    Nodes& nodes = recipients_[client];
    std::set<std::string> topics;
    for (const Publication& m : client->published) {
      if (m.retain) nodes = kAllNodes;
      topics.insert(m.topic);
    }
    for (const ClientHistory* subscriber : run_.clients)
      for (const std::string& topic : topics)
        if (subscribes(*subscriber, topic)) nodes |= all_hosts(*subscriber);
  }
}

// --- places

/// After a failover, the sessions of a node can be on any other.
Nodes Excuses::with_successors(Nodes nodes, Interval time) const {
  return faults_.struck(Faults::kFailover, nodes, time) ? kAllNodes : nodes;
}

/// Returns the nodes that may have the client's session or a part of its move in the interval: those of all visits
/// since the last move that has certainly completed.
Nodes Excuses::places(const ClientHistory& client, Interval time) const {
  Nodes nodes = 0;
  Instant since{};
  for (size_t i = client.visits.size(); i-- > 0;) {
    const Visit& v = client.visits[i];
    if (v.began > time.until || !v.sent_connect) continue;
    nodes |= node_of(v.host);
    since = v.began;
    if (v.accepted + kDelayMax < time.from &&
        !faults_.any(Faults::kAny, hosts_of(client, 0, i), {v.began, v.accepted + kDelayMax}) &&
        !split(client, {v.began, v.accepted}))
      break;
  }
  return with_successors(nodes, {since, time.until});
}

/// Returns whether the node of the visit may have started a session although another node has one.
bool Excuses::may_be_absent(const ClientHistory& client, size_t visit) const {
  const bool refuses = run_.absent_session == "refuse" || (run_.absent_session == "auto" && client.options.qos == 2);
  if (refuses && !ends_sessions(client)) return false;
  const Visit& v = client.visits[visit];
  const Interval time{v.began, answered(v) + kDelayMax};
  const Nodes nodes = places(client, time);
  return std::popcount(nodes) > 1 && faults_.any(Faults::kAny, nodes, time);
}

bool Excuses::split(const ClientHistory& client, Interval time) const {
  return std::ranges::any_of(splits_.at(&client), [&](const Interval& s) { return s.overlaps(time); });
}

bool Excuses::crashed_in_split(const ClientHistory& client, Interval time) const {
  return std::ranges::any_of(splits_.at(&client), [&](const Interval& s) {
    return s.overlaps(time) && faults_.struck(Faults::kCrash, places(client, s), s);
  });
}

/// Returns whether a CONNECT that the client has given up may have taken effect after that of the visit.
bool Excuses::late_connect(const ClientHistory& client, size_t visit, bool only_clean) const {
  const Visit& later = client.visits[visit];
  return std::any_of(client.visits.data(), &later, [&](const Visit& v) {
    if (!v.sent_connect || v.accepted != kNever || (only_clean && !v.clean)) return false;
    const bool delayed = faults_.any(Faults::kAny, node_of(v.host), {v.began, v.ended});
    return (delayed ? faults_.calm(node_of(v.host), v.ended) : v.ended) + kDelayMax > later.began;
  });
}

bool Excuses::changed_session(const ClientHistory& client, size_t first, size_t last) const {
  for (size_t i = first + 1; i <= last; ++i) {
    const Visit& v = client.visits[i];
    if (v.accepted != kNever && (!v.session_present || split(client, {client.visits[first].began, v.accepted})))
      return true;
  }
  return false;
}

// --- connections and sessions

/// Returns the limit that lets a node delay its own clients for any time.
Excuse Excuses::own_fault(Nodes node, Interval time) const {
  return first_of({{faults_.any(Faults::kProcess | Faults::kFreeze, node, time), &limit::kNodeAway},
                   {faults_.any(Faults::kDisk, node, time), &limit::kDisk},
                   {faults_.any(Faults::kFailover, node, time), &limit::kFailover},
                   {faults_.any(Faults::kQuorum, node, time), &limit::kNoQuorum}});
}

Excuse Excuses::slow_connect(const ClientHistory& client, size_t visit) const {
  const Visit& v = client.visits[visit];
  const Interval time{v.began, answered(v)};
  const Nodes node = node_of(v.host);
  if (const Excuse own = own_fault(node, time)) return own;
  if (faults_.any(Faults::kStart, node, time)) return &limit::kStart;
  if (faults_.any(Faults::kReplica, node, time)) return &limit::kSilentReplica;
  // A move also waits for the acknowledgements of the client's own messages.
  const bool publishes = std::ranges::any_of(
      client.published, [&](const Publication& m) { return m.first_sent < time.until && m.acknowledged >= time.from; });
  const Nodes nodes = places(client, time) | (publishes ? recipients_.at(&client) : 0);
  if (faults_.any(Faults::kAny, nodes, time)) return &limit::kSlowMove;
  // When a session arrives, its node sends a fence over the node that had it at the last delivery.
  for (size_t i = 0; i < visit; ++i) {
    const Visit& before = client.visits[i];
    if (answered(before) + kFenceWait < v.began) continue;
    const Nodes way = hosts_of(client, 0, i);
    if (faults_.any(Faults::kAny, way, {before.began, answered(before) + kDelayMax}) &&
        faults_.any(Faults::kAny, way, time))
      return &limit::kOpenFence;
  }
  return nullptr;
}

Excuse Excuses::disconnection(const ClientHistory& client, size_t visit) const {
  const Visit& v = client.visits[visit];
  const Interval time{v.began, v.ended};
  const Nodes node = node_of(v.host);
  if (faults_.struck(Faults::kProcess, node, time)) return &limit::kNodeAway;
  if (v.accepted == kNever)
    if (const Excuse slow = slow_connect(client, visit)) return slow;
  if (v.ending == Ending::timeout)
    return faults_.any(Faults::kFreeze, node, {v.ended - client.options.timeout, v.ended}) ? &limit::kNodeAway
                                                                                           : nullptr;
  // Of two sessions of one client, the older one can remain if the clock of its node is ahead, or if a crash has kept
  // the stamp of the other one from the disk.
  const Interval end{v.ended, v.ended};
  const bool taken_over = v.reason == mqtt::ReasonCode::session_taken_over;
  return first_of({{faults_.any(Faults::kFailover, node, end), &limit::kFailover},
                   {late_connect(client, visit, false), &limit::kLateConnect},
                   {taken_over && run_.clock_offset_max > 0s && split(client, end), &limit::kClocks},
                   {taken_over && crashed_in_split(client, end), &limit::kCrashInSplit}});
}

Excuse Excuses::lost_session(const ClientHistory& client, size_t visit) const {
  return first_of({{may_be_absent(client, visit), &limit::kAbsentSession},
                   {late_connect(client, visit, true), &limit::kLateConnect}});
}

Excuse Excuses::missing_release(const ClientHistory& client) const {
  return first_of({{ends_sessions(client) && split(client, {}), &limit::kTwoSessions},
                   {crashed_in_split(client, {}), &limit::kCrashInSplit}});
}

// --- messages

Excuse Excuses::late_acknowledgement(Nodes node, Interval time) const {
  if (const Excuse own = own_fault(node, time)) return own;
  for (const Interval& failover : faults_.intervals(Faults::kFailover, node))
    if (time.overlaps({failover.from, faults_.calm(node, failover.until, Faults::kStart)})) return &limit::kNewShard;
  return nullptr;
}

Duration Excuses::wait_for_others(const ClientHistory& publisher, Nodes node, Interval time) const {
  const Nodes peers = with_successors(recipients_.at(&publisher), {{}, time.until}) & ~node;
  const bool waits = run_.waits_for_peers && peers != 0 && faults_.any(Faults::kAny, node | peers, time);
  return (waits ? kPeerAckWait : 0s) + std::min(faults_.count(Faults::kReplica, node, time), 2) * kReplicaWait;
}

Excuse Excuses::missed_subscription(const ClientHistory& subscriber, const Visit& subscription, Nodes nodes,
                                    Instant time) const {
  const Instant from = effective_from(subscriber, subscription);
  const Nodes both = nodes | node_of(subscription.host);
  if (!subscriber.options.durable && faults_.any(Faults::kAny, both, {subscription.began, from}) &&
      time <= faults_.calm(with_successors(both, {subscription.began, faults_.calm(both, from)}), from))
    return &limit::kCutOff;
  if (subscription.reason == mqtt::ReasonCode::session_taken_over &&
      late_connect(subscriber, &subscription - subscriber.visits.data(), true))
    return &limit::kLateConnect;
  // In a partition, the clocks decide whether a clean start came before a session or has ended it.
  const bool undecided = run_.clock_offset_max > 0s && subscriber.options.durable && ends_sessions(subscriber) &&
                         split(subscriber, {subscription.began, subscription.subscribed});
  return undecided ? &limit::kClocks : nullptr;
}

/// A message for a memory session is dropped only in a fault between the two nodes, or if the spool is full.
Excuse Excuses::dropped(const ClientHistory& publisher, const Publication& m, const ClientHistory& subscriber) const {
  const Nodes from = hosts_of(publisher, m.first_visit, m.last_visit);
  const Nodes both = from | node_of(subscriber.visits.back().host);
  const Instant sent = m.qos == 0 ? m.first_sent : m.acknowledged;
  const bool confirmed = m.qos == 0 || (run_.waits_for_peers && m.sent == 1);
  const Interval time{m.first_sent, m.qos > 0 && confirmed ? sent : sent + kDelayMax};
  // A slow disk or replica drops nothing, but the message may still wait when the link fails.
  const Interval waits{time.from, faults_.calm(both, time.until)};
  const bool unreachable =
      faults_.any(Faults::kAny, both, time) && faults_.any(Faults::kSilence | Faults::kStart, both, waits);
  return (run_.small_spools && m.qos == 2) || unreachable ? &limit::kDropped : nullptr;
}

/// A crash loses the messages that wait in memory, the last changes of counters, and the filters of memory sessions.
Excuse Excuses::uncounted(Nodes from, Nodes to, const Publication& m) const {
  const Instant sent = m.qos == 0 ? m.first_sent : m.acknowledged;
  const Interval waits{m.first_sent, faults_.calm(from | to, sent + kDelayMax) + kDelayMax};
  for (const Interval& crash : faults_.intervals(Faults::kProcess, from))
    if (waits.overlaps({crash.from, faults_.calm(from | to, crash.until)})) return &limit::kUncounted;
  if (m.qos < 2 || !faults_.struck(Faults::kFailover, from | to, waits)) return nullptr;
  if (m.sent > 1 && faults_.struck(Faults::kFailover, from, waits) && faults_.struck(Faults::kFailover, to, waits))
    return &limit::kTwoFailovers;
  for (Nodes node = 1; node <= run_.nodes; node <<= 1)
    for (const Interval& stand_in : faults_.intervals(Faults::kStandIn, node))
      if (stand_in.overlaps(waits) &&
          faults_.struck(Faults::kProcess, node, {stand_in.from, stand_in.until + kDelayMax}))
        return &limit::kStandInCounter;
  return nullptr;
}

Excuse Excuses::repetition(const ClientHistory& subscriber, std::span<const Receipt* const> earlier,
                           const Receipt& again) const {
  const bool crashed = std::ranges::any_of(earlier, [&](const Receipt* r) {
    const Visit& v = subscriber.visits[r->visit];
    return faults_.struck(Faults::kCrash, node_of(v.host), {v.accepted, again.at});
  });
  if (again.qos == 1 && again.visit != earlier.front()->visit && (again.dup || crashed)) return &limit::kAtLeastOnce;
  return changed_session(subscriber, earlier.back()->visit, again.visit) ? &limit::kTwoSessions : nullptr;
}

/// The copies of an event from several nodes arrive again only if they reach different processes.
Excuse Excuses::repeated_event(const Publication& event, const ClientHistory& subscriber, const Receipt& last) const {
  const Interval time{event.first_sent, last.at};
  const Nodes nodes = places(subscriber, time);
  // Each node publishes the event, and does so again after a crash.
  return first_of(
      {{std::popcount(nodes) > 1 || faults_.struck(Faults::kCrash, nodes, time), &limit::kEventCopies},
       {!subscriber.options.durable && faults_.struck(Faults::kCrash, kAllNodes, time), &limit::kEventAgain}});
}

Excuse Excuses::old_message(const ClientHistory& publisher, const Publication& m, const ClientHistory& subscriber,
                            const Visit& clean) const {
  const Interval time{m.first_sent, clean.accepted};
  const Nodes nodes = hosts_of(publisher, m.first_visit, m.last_visit) | places(subscriber, time);
  return first_of({{split(subscriber, {clean.began, clean.accepted}), &limit::kOlderSession},
                   {faults_.any(Faults::kAny, nodes, time), &limit::kLateMessage}});
}

/// Returns whether the first copy of a repeated message was refused, dropped, or older than the subscription.
bool Excuses::first_copy_failed(const ClientHistory& publisher, const ClientHistory& subscriber,
                                Arrival earlier) const {
  const Publication& m = earlier.message;
  const Nodes node = node_of(publisher.visits[m.first_visit].host);
  for (const auto& [refusing, time] : run_.refusals)
    if (refusing == node && time.overlaps({m.first_sent, publisher.visits[m.last_visit].accepted})) return true;
  const Visit* subscription = subscription_of(subscriber, earlier.receipt.visit);
  if (!subscription || m.first_sent <= effective_from(subscriber, *subscription) ||
      missed_subscription(subscriber, *subscription, node, m.first_sent))
    return true;
  return !subscriber.options.durable &&
         ((run_.small_spools && m.qos == 2) ||
          faults_.any(Faults::kAny, node | node_of(subscription->host), {m.first_sent, earlier.receipt.at}));
}

Excuse Excuses::overtaking(const ClientHistory& publisher, const ClientHistory& subscriber, Arrival earlier,
                           Arrival later) const {
  const Publication &first = earlier.message, &second = later.message;
  const Interval time{first.first_sent, earlier.receipt.at};
  const Nodes from = hosts_of(publisher, first.first_visit, second.last_visit), to = places(subscriber, time);
  const bool moved = std::popcount(to) > 1, disturbed = faults_.any(Faults::kAny, from | to, time);
  const bool unconfirmed = first.acknowledged > second.first_sent || !run_.waits_for_peers;
  if (std::popcount(from) > 1 && (disturbed || moved || unconfirmed)) return &limit::kPublisherMoved;
  // A failover moves the publisher from the stand-in, which has the spools, to the next shard of its node.
  const Instant last_copy = second.sent > 1 ? std::min(second.acknowledged, later.receipt.at) : second.first_sent;
  if (disturbed && faults_.struck(Faults::kFailover, from, {first.first_sent, last_copy}))
    return &limit::kPublisherFailover;
  if (first.sent > 1 && first_copy_failed(publisher, subscriber, earlier)) return &limit::kFirstCopy;
  if (first.qos == 0 && first.first_visit != second.first_visit &&
      faults_.calm(from, first.first_sent) + kDelayMax > second.first_sent)
    return &limit::kOldConnection;
  // The first message was for a session that has ended, and has gone to a node where that session had been.
  const Visit* subscription = subscription_of(subscriber, earlier.receipt.visit);
  if (subscriber.options.durable && ends_sessions(subscriber) &&
      (!subscription || subscription->began > first.first_sent) &&
      faults_.any(Faults::kAny, from | hosts_of(subscriber, 0, earlier.receipt.visit), time))
    return &limit::kLateMessage;
  if (!moved || !subscriber.options.durable) return nullptr;
  if (split(subscriber, time)) return &limit::kMerge;
  // The session has left a node and returned there between the two messages, or just before them.
  for (size_t i = 2; i < subscriber.visits.size(); ++i) {
    const Visit &left = subscriber.visits[i - 2], &away = subscriber.visits[i - 1], &back = subscriber.visits[i];
    if (left.host == back.host && away.host != back.host && away.began + kRowDelay > first.first_sent &&
        back.began < second.first_sent && second.first_sent < back.began + kRowDelay)
      return &limit::kReturn;
  }
  if (!disturbed) return nullptr;
  if (faults_.struck(Faults::kCrash, from | to, time)) return &limit::kRestartInMove;
  // The fence has begun after the first message, and has ended before the second one arrived.
  const Interval timeout{first.first_sent + kFenceWait, later.receipt.at};
  if (timeout.from <= timeout.until && faults_.any(Faults::kAny, from | to, timeout)) return &limit::kFenceTimeout;
  // The publisher's node has missed moves, or has sent no fence, while it could not reach a node of the session.
  for (Nodes node = 1; node <= run_.nodes; node <<= 1)
    if ((node & to & ~from) != 0 && faults_.any(Faults::kSilence, from | node, time)) return &limit::kNoFence;
  return nullptr;
}

// --- wills

Excuse Excuses::will_after_disconnect(const ClientHistory& client, size_t visit) const {
  const Visit& v = client.visits[visit];
  const Nodes node = node_of(v.host);
  const Instant stored = faults_.calm(node, v.ended + kCommitMax);
  // The next CONNECT can overtake DISCONNECT, and is a takeover then.
  const bool overtaken = visit + 1 < client.visits.size() &&
                         client.visits[visit + 1].began < faults_.calm(node, v.ended, Faults::kFreeze) + 50ms;
  return overtaken || faults_.struck(Faults::kCrash, node, {v.accepted, stored}) ? &limit::kDisconnect : nullptr;
}

Excuse Excuses::lost_will(const ClientHistory& client, size_t visit) const {
  const Visit& v = client.visits[visit];
  const Nodes node = node_of(v.host);
  // The node notices the end of an abandoned connection at the takeover.
  const bool abandoned = v.ending == Ending::abandoned && visit + 1 < client.visits.size();
  const Instant ended = abandoned ? faults_.calm(kAllNodes, client.visits[visit + 1].began) : v.ended;
  const Interval will{v.began, faults_.calm(node, ended + kDelayMax)};
  // A fault can keep the will back until the next CONNECT, or hide the session from the node of that CONNECT.
  for (const Visit& next : std::span(client.visits).subspan(visit + 1)) {
    const Nodes nodes = with_successors(node | node_of(next.host), will);
    const Interval connect{next.began - kWillTick, answered(next)};
    const bool hidden = !client.options.durable || split(client, connect);
    if (next.sent_connect && hidden && faults_.any(Faults::kAny, nodes, connect) &&
        next.began <= faults_.calm(nodes, v.ended + kWillTick) + kWillTick)
      return &limit::kLaterConnect;
  }
  // Of two CONNECTs on nodes that have not had each other's rows yet, either can count as the later one.
  const auto concurrent = [&](size_t second) {
    return second > 0 && second < client.visits.size() &&
           client.visits[second].host != client.visits[second - 1].host &&
           client.visits[second].began < answered(client.visits[second - 1]) + kRowDelay;
  };
  if (concurrent(visit + 1) || (concurrent(visit) && v.reason == mqtt::ReasonCode::session_taken_over))
    return &limit::kLaterConnect;
  if (v.reason == mqtt::ReasonCode::session_taken_over && split(client, {v.ended, v.ended})) return &limit::kMergedWill;
  if (!faults_.struck(Faults::kCrash, node, will)) return nullptr;
  return first_of(
      {{faults_.struck(Faults::kCrash, node, {v.began, faults_.calm(node, v.accepted, kWritesWait) + kCommitMax}),
        &limit::kNewWill},
       {split(client, will), &limit::kMergedWill}});
}

}  // namespace ph::sim
