#include "service/cluster/session_moves.h"

#include <algorithm>

#include "base/log.h"

namespace ph::cluster {
namespace {

using mqtt::ReasonCode;

constexpr Duration kMoveTimeout = 6s;          // of a CONNECT that needs its session
constexpr Duration kTakeoverTimeout = 2s;      // of a CONNECT that only ends the session on another node
constexpr Duration kStaleRowTime = 250ms;      // a row may belong to a session that has just ended
constexpr Duration kSessionAbsenceMax = 5min;  // enough for a reboot or a failover
constexpr Duration kMoveRetry = 500ms;
constexpr size_t kIdleExaminedMax = 16 * 1024;     // rows in one turn
constexpr Duration kShedAfter = 1s;                // without room; a burst of messages can cause a shorter time
constexpr Duration kFailoverFirst = 5s;            // an exhausted disk fails over by then, which needs no room
constexpr size_t kShedAtOnce = 64;                 // sessions
constexpr uint64_t kRoomMin = uint64_t{16} << 20;  // of a peer that gets sessions without a claim

bool has_room_for_sessions(const Peer& peer) {
  return peer.up() && !peer.place.stand_in && peer.lease.free_bytes >= kRoomMin;
}

}  // namespace

// --- rows

void SessionMoves::on(uint32_t worker, const broker::SessionReported& m) {
  const SessionRow* const known = context_.table.find_session(kSelf, m.uid);
  const auto it = keys_.find(m.key);
  const auto* const running = it == keys_.end() ? nullptr : &it->second.running;
  const Import* const import = std::get_if<Import>(running);
  const Connect* const connect = std::get_if<Connect>(running);

  peer::SessionValue value{m.key, m.owner, 0, 0, m.expiry, m.online};
  if (known) {
    // A clean start has got its stamp with the new row. If its client has given up the wait for the disk and resumed
    // the old session, a second stamp would make this one the latest, and nodes would drop that session's messages.
    const bool resumed = m.online && !(connect && connect->request.clean_start);
    value.stamp = resumed ? next_stamp(m.key) : known->stamp;
    value.clean_stamp = known->clean_stamp;
    value.uses_qos2 = known->uses_qos2;
  } else if (import) {
    value.stamp = import->task.session->row.next_stamp;
    value.clean_stamp = import->task.session->row.clean_stamp;
    value.uses_qos2 = import->task.session->row.uses_qos2;
  } else if (m.durable && m.expiry == 0) {
    value.stamp = context_.shared.clock.after(0);  // the will of a memory session after a crash: each CONNECT is later
  } else {
    value.stamp = next_stamp(m.key);
    value.clean_stamp = connect && connect->request.clean_start ? value.stamp : 0;
  }
  rows_.write_session(m.uid, value, m.durable);
  context_.table.find_session(kSelf, m.uid)->worker = worker;
}

void SessionMoves::on(uint32_t, const broker::SubscriptionReported& m) {
  if (m.options && m.options->qos == 2) rows_.note_qos2(m.uid);
  const SessionRow& session = *context_.table.find_session(kSelf, m.uid);
  if (!m.options) return rows_.write({session_row_key(m.uid, m.filter), {}, session.durable, true});
  peer::SubscriptionRow value{*m.options};
  if (session.durable && value.qos > 0) set_times(session, m.filter, value);
  rows_.write_subscription(session, m.filter, value);
}

void SessionMoves::on(uint32_t, const broker::SessionGone& m) {
  uncertain_.erase(m.uid);
  rows_.remove_session(m.uid);
}

/// A subscription keeps its time over restarts and moves. If that is unknown, it counts as older than all messages.
void SessionMoves::set_times(const SessionRow& session, const std::string& filter, peer::SubscriptionRow& value) {
  if (const auto known = context_.durable_subscription(session, filter)) {
    value.since_ms = known->since_ms;
    value.first_ms = known->first_ms;
    return;
  }
  const auto open = keys_.find(session.key);
  if (const Import* const import = open == keys_.end() ? nullptr : std::get_if<Import>(&open->second.running)) {
    const auto& all = import->task.session->subscriptions;  // sorted, as in the session
    const auto moved = std::ranges::lower_bound(all, filter, {}, &peer::MovedSubscription::filter);
    if (moved != all.end() && moved->filter == filter) {
      value.since_ms = moved->since_ms;
      value.first_ms = std::max<uint64_t>(moved->first_ms, 1);
      return;
    }
  }
  if (recovered_)
    value.since_ms = context_.clock_ms();
  else
    value.first_ms = value.identity();
}

/// If both sessions of a merge have a subscription, the earlier time remains.
void SessionMoves::merge_times(const SessionRow& local, const peer::MovedSession& older) {
  for (const peer::MovedSubscription& moved : older.subscriptions) {
    auto value = context_.durable_subscription(local, moved.filter);
    if (!value || moved.first_ms == 0 || value->since_ms <= moved.since_ms) continue;
    value->since_ms = moved.since_ms;
    value->first_ms = moved.first_ms;
    rows_.write_subscription(local, moved.filter, *value);
  }
}

/// Returns a stamp after all that the key has, even if the clock of another node is far ahead.
uint64_t SessionMoves::next_stamp(const std::string& key) {
  uint64_t latest = 0;
  if (const ClientRows* const client = context_.table.find_client(key))
    for (const SessionRow* row : client->rows) latest = std::max({latest, row->stamp, row->next_stamp});
  // A node may lack the row of a CONNECT on a peer a moment ago, so all nodes use the clock that is furthest ahead.
  const WallTime now = context_.loop.wall_now();
  for (uint32_t node = 1; node < context_.peers.size(); ++node) {
    if (!context_.peers[node].up()) continue;
    const Duration lead = context_.links.clock_lead(node) - context_.options.clock_shift;
    context_.shared.clock.observe(HybridClock::at(std::chrono::floor<WallTime::duration>(now + lead)), now);
  }
  return std::max(context_.stamp(), context_.shared.clock.after(latest));
}

// --- the order of operations

void SessionMoves::advance(const std::string& key) {
  auto it = keys_.find(key);
  if (it == keys_.end()) {
    const ClientRows* const client = context_.table.find_client(key);
    if (!client || client->rows.size() < 2) return context_.table.repack(key);
    it = keys_.try_emplace(key).first;
  }
  Operations& operations = it->second;
  if (operations.running.index() != 0) return;
  if (!operations.imports.empty()) return begin_import(key, operations);

  std::optional<Export> due = due_export(key, operations);
  if (!due) operations.claimed.reset();
  // Messages of this node that follow the session have to reach it before it moves again.
  if (due && !forwarder_.fenced(key) && context_.loop.now() >= operations.export_again) {
    const SessionRow& local = *context_.table.local(key);
    operations.running = *due;
    operations.claimed.reset();
    forwarder_.set_locked(key, true);
    const bool knows_sent = local.uid > first_uid_ && !uncertain_.contains(local.uid);
    return context_.mail.send(local.worker, broker::ExportSession{key,
                                                                  due->claim.clean_start || !local.durable,
                                                                  due->superseded,
                                                                  knows_sent,
                                                                  {due->claim.address, due->claim.clean_start}});
  }
  begin_connect(key, operations);
  if (!due && operations.running.index() == 0 && operations.connects.empty()) keys_.erase(it);
}

void SessionMoves::tick() {
  for (auto it = keys_.begin(); it != keys_.end();) advance(std::string(it++->first));
  check_disk();
}

/// Without room, the sessions of this node get no messages. If no node has any, they stay, and their clients can still
/// empty their queues.
void SessionMoves::check_disk() {
  const Instant now = context_.loop.now();
  if (context_.disk.free() > 0) had_room_at_ = now;
  const bool sheds = now - had_room_at_ >= kShedAfter && std::ranges::any_of(context_.peers, has_room_for_sessions);
  if (!std::exchange(context_.sheds_sessions, sheds) && sheds)
    log_warn("cluster_sessions_shed", {{"reason", "the disk has no room"}});
  if (context_.options.managed && now - had_room_at_ < kFailoverFirst) return;
  if (sheds && context_.shared.owns_sessions(now) && transfers() < kShedAtOnce) push(kShedAtOnce, {}, true);
}

void SessionMoves::on(uint32_t, const broker::UnlockSession& m) {
  Operations& operations = keys_.at(m.key);
  if (std::holds_alternative<Export>(operations.running) && context_.table.local(m.key))
    operations.export_again = context_.loop.now() + kMoveRetry;
  finish(m.key);
}

void SessionMoves::finish(const std::string& key) {
  Operations& operations = keys_.at(key);
  const auto ended = std::exchange(operations.running, {});
  if (operations.imports.empty()) forwarder_.set_locked(key, false);
  if (const Import* const import = std::get_if<Import>(&ended)) {
    importing_.erase(import->source);
    note_import(*import->task.session, import->merges);
    forwarder_.fence_if_moved(key, import->task.session->row.owner);
  } else if (const SessionRow* const local = context_.table.local(key);
             local && local->durable && std::holds_alternative<Connect>(ended)) {
    // At the first delivery, which may be much later, a fault of the client's earlier node would delay the next move.
    forwarder_.fence_if_moved(key, local->owner);
  }
  advance(key);
}

// --- connects

void SessionMoves::on(uint32_t worker, broker::LockSession& m) {
  const std::string key = m.key;
  keys_[key].connects.push_back({std::move(m), worker, context_.loop.now()});
  advance(key);
}

/// Removes a waiting CONNECT. It would otherwise take over or end the session of its client's next connection.
void SessionMoves::on(uint32_t worker, const broker::CancelLock& m) {
  const auto it = keys_.find(m.key);
  const auto cancelled = [&](const Connect& c) { return c.worker == worker && c.request.ticket == m.ticket; };
  if (it == keys_.end() || it->second.connects.remove_if(cancelled) == 0) return;
  context_.mail.send(worker, broker::SessionLocked{m.ticket, ReasonCode::server_unavailable});
  advance(m.key);
}

void SessionMoves::begin_connect(const std::string& key, Operations& operations) {
  for (auto it = operations.connects.begin(); it != operations.connects.end(); it = operations.connects.erase(it)) {
    const std::optional<ReasonCode> reason = decide(*it);
    if (!reason) return;
    const broker::SessionLocked answer{it->request.ticket, *reason};
    if (is_error(*reason)) {
      context_.mail.send(it->worker, answer);
      continue;
    }
    // Earlier deliveries have to be in the mailbox of the session's worker before another worker can request it.
    context_.loop.post([this, worker = it->worker, answer, turn = context_.turns] {
      if (context_.turns == turn) context_.mail.push();
      context_.mail.send(worker, answer);
    });
    operations.running = std::move(*it);
    operations.connects.erase(it);
    return forwarder_.set_locked(key, true);
  }
}

/// Returns the answer to a CONNECT; nullopt: it has to wait. Claims the session if a peer has it.
std::optional<ReasonCode> SessionMoves::decide(Connect& connect) {
  const broker::LockSession& request = connect.request;
  const Instant now = context_.loop.now();
  const Duration waited = now - connect.since;
  const auto after = [&](Duration time, ReasonCode reason) {
    return waited >= time ? std::optional(reason) : std::nullopt;
  };
  if (request.local_only) return ReasonCode::success;
  if (context_.draining) return ReasonCode::server_unavailable;
  if (!context_.shared.ready) return after(kMoveTimeout, ReasonCode::server_unavailable);
  const SessionRow* const local = context_.table.local(request.key);
  const Location at = context_.table.holder(context_.table.find_client(request.key), request.owner);
  const bool durable = request.durable || (local && local->durable) || (at.row && at.row->durable);
  // The queue of a claimed session would wait for room, and keep the session from moving on.
  const bool claims = at.row && at.row->durable && at.node != kSelf && !request.clean_start;
  if ((request.durable && context_.sheds_sessions) || (claims && context_.disk.free() == 0))
    return ReasonCode::server_unavailable;
  if (durable && !context_.shared.owns_sessions(now)) return after(kMoveTimeout, ReasonCode::server_unavailable);
  if (local && !same_owner(local->owner, request.owner)) return ReasonCode::success;  // the worker decides
  if (!at.row && belongs_to_another(request)) return after(kStaleRowTime, ReasonCode::not_authorized);
  // A peer that has just connected may have a later session than the table shows.
  const auto behind = [](const Peer& peer) { return peer.up() && !peer.table_current; };
  if (waited < kStaleRowTime && std::ranges::any_of(context_.peers, behind)) return std::nullopt;
  if (!at.row || at.row == local) return ReasonCode::success;
  if (!request.has_room && !local && !request.clean_start && at.row->durable && at.node != kSelf)
    return ReasonCode::quota_exceeded;

  // A session on its way needs both of its nodes.
  bool up = true, down = false, replicated = false, wants_replicas = false;
  Duration away{};
  for (const uint32_t node : {at.node, at.row->settled == 0 ? at.row->node : kSelf}) {
    if (node == kSelf || context_.peers[node].up()) continue;
    up = false;
    down |= context_.peers[node].state == PeerState::down;
    replicated |= context_.peers[node].place.replicated;
    wants_replicas |= context_.peers[node].place.wants_replicas;
    away = std::max(away, context_.links.time_in_state(node));
    if (!request.clean_start && at.row->durable) context_.peers[node].awaited_until = now + kMoveRetry;
  }
  // An older session of this node leaves first, so that the client continues with the packet ids of the latest one.
  if (up && !local && !at.row->moved() &&
      (connect.claimed_stamp != at.stamp || now - connect.claimed_at >= kMoveRetry)) {
    connect.claimed_stamp = at.stamp;
    connect.claimed_at = now;
    context_.send(at.node,
                  peer::Claim{request.key, at.stamp, next_stamp(request.key), request.clean_start, request.address});
  }
  if (request.clean_start || !at.row->durable) return after(up ? kTakeoverTimeout : 0s, ReasonCode::success);
  if ((!down || replicated) && waited < kMoveTimeout) return std::nullopt;
  ++(up ? context_.counters.move_timeouts : context_.counters.sessions_absent);
  log_debug(up ? "session_move_timed_out" : "session_absent",
            {{"session", request.key}, {"node", context_.name(at.node)}});
  if (up) return ReasonCode::server_busy;
  using enum settings::AbsentSession;
  const settings::AbsentSession policy = context_.options.policy.absent_session;
  const bool worth_waiting = replicated || (policy == automatic && (at.row->uses_qos2 || wants_replicas));
  const bool refuses = policy == refuse || (worth_waiting && away < kSessionAbsenceMax);
  return refuses ? ReasonCode::server_unavailable : ReasonCode::success;
}

/// Returns whether a peer has a session with the key, given that the client's owner has none.
bool SessionMoves::belongs_to_another(const broker::LockSession& request) {
  const Location any = context_.table.holder(context_.table.find_client(request.key), {});
  if (!any.row || (any.row->expiry == 0 && !any.row->online)) return false;  // only its will is left
  return any.row->durable || context_.peers[any.node].up();
}

// --- exports

void SessionMoves::on(uint32_t node, const peer::Claim& claim) {
  const SessionRow* const local = context_.table.local(claim.key);
  if (!local || local->stamp != claim.stamp || claim.next_stamp <= claim.stamp) return;
  keys_[claim.key].claimed = {node, claim};
  advance(claim.key);
}

std::optional<SessionMoves::Export> SessionMoves::due_export(const std::string& key, Operations& operations) {
  const SessionRow* const local = context_.table.local(key);
  if (!local) return std::nullopt;
  const Location latest = context_.table.holder(context_.table.find_client(key), local->owner);
  const bool reachable = latest.node != kSelf && !latest.row->moved() && context_.table.node(latest.node).reachable;
  // After a clean start, other nodes drop the messages of the older session. It ends even if the node of the clean
  // start is away, because its client would otherwise get session present 1 for a session with a gap.
  const bool ended = latest.row->clean_stamp > local->stamp;
  const std::optional<Export>& claimed = operations.claimed;
  if (reachable || (ended && context_.shared.ready))
    return Export{ended ? kSelf : latest.node,
                  {key, local->stamp, latest.stamp, ended, claimed ? claimed->claim.address : std::string()},
                  true};
  const bool valid = claimed && claimed->claim.stamp == local->stamp;
  return valid && (claimed->to == kSelf || context_.peers[claimed->to].up()) ? claimed : std::nullopt;
}

/// Returns durable sessions without an operation. Continues after those of the last call.
std::vector<const SessionRow*> SessionMoves::idle_sessions(size_t count, bool also_online) {
  std::vector<const SessionRow*> out;
  const auto& sessions = context_.table.node(kSelf).sessions;
  auto it = sessions.upper_bound(examined_);
  for (size_t left = std::min(kIdleExaminedMax, sessions.size()); left > 0 && out.size() < count; --left) {
    if (it == sessions.end()) it = sessions.begin();
    const SessionRow& row = it++->second;
    examined_ = row.uid;
    const auto open = keys_.find(row.key);
    const bool idle = open == keys_.end() || (open->second.running.index() == 0 && !open->second.claimed);
    if (idle && row.durable && !row.moved() && (also_online || !row.online)) out.push_back(&row);
  }
  return out;
}

void SessionMoves::push(size_t count, const std::vector<std::string>& nodes, bool also_online) {
  std::vector<uint32_t> targets;
  for (uint32_t node = 1; node < context_.peers.size(); ++node) {
    const Peer& peer = context_.peers[node];
    const bool chosen = nodes.empty() || std::ranges::count(nodes, peer.place.node) > 0;
    if (chosen && context_.table.node(node).reachable && !peer.place.stand_in &&
        context_.loop.now() >= peer.leaving_until && peer.record.spool_bytes < PeerQueue::kResidentBytes)
      targets.push_back(node);
  }
  if (std::ranges::any_of(context_.peers, has_room_for_sessions))
    std::erase_if(targets, [&](uint32_t node) { return !has_room_for_sessions(context_.peers[node]); });
  if (targets.empty() || context_.journal.behind()) return;
  for (const SessionRow* row : idle_sessions(count, also_online))
    on(targets[pushed_++ % targets.size()], peer::Claim{row->key, row->stamp, context_.shared.clock.after(row->stamp)});
}

void SessionMoves::end_sessions(size_t count) {
  for (const SessionRow* row : idle_sessions(count, true))
    on(kSelf, peer::Claim{row->key, row->stamp, UINT64_MAX, true});
}

size_t SessionMoves::transfers() const {
  return std::ranges::count_if(keys_, [](const auto& key) {
    const Operations& o = key.second;
    return !o.imports.empty() || std::holds_alternative<Import>(o.running) || std::holds_alternative<Export>(o.running);
  });
}

bool SessionMoves::exports_to(uint32_t node) const {
  if (sender_.backlogs().any_for(node)) return true;
  return std::ranges::any_of(keys_, [&](const auto& key) {
    const Export* const running = std::get_if<Export>(&key.second.running);
    return running && running->to == node;
  });
}

/// Ends the session's records, queues the session for its next node and writes the forwarding record, in one batch.
void SessionMoves::on(uint32_t, broker::SessionExported& m) {
  peer::SessionValue row = *context_.table.find_session(kSelf, m.uid);
  const Export& move = std::get<Export>(keys_.at(row.key).running);
  PeerQueue& queue = queues_[move.to];
  context_.durable.erase(session::keys::of(session::keys::kSession, m.uid));

  for (peer::MovedSubscription& moved : m.session->subscriptions) {
    const auto value = context_.durable_subscription(*context_.table.find_session(kSelf, m.uid), moved.filter);
    if (!value) continue;
    moved.since_ms = value->since_ms;
    moved.first_ms = value->identity();
  }
  row.to = context_.name(move.to);
  row.next_stamp = move.claim.next_stamp;
  m.session->row = row;
  row.position = queue.push(std::move(*m.session), true);
  for (const session::KeptEntry& e : m.mqueue) queue.push(moved_entry(row, e, context_.durable.clock()), true);
  const MovedQueue rest{.uid = m.uid, .begin = m.rest_begin, .end = m.rest_end, .row = row};
  // While an older backlog of the session flows to this node, even an empty queue is needed to pass it on in order.
  row.backlog = rest.begin < rest.end || sender_.backlogs().first(row.key, row.owner).row;
  if (row.backlog) {
    sender_.add(rest, move.to);
  } else {
    context_.durable.ended(m.uid);
    ClientRows& client = *context_.table.find_client(row.key);
    client.last_node = move.to;
    client.last_stamp = row.next_stamp;
  }
  records_.add(m.uid, row);
  uncertain_.erase(m.uid);
  ++context_.counters.sessions_moved_out;
  finish(row.key);
}

// --- imports

Result<> SessionMoves::recover() {
  recovered_ = true;
  return context_.scan(keys::kArrived, [&](ByteView key, ByteView value) {
    auto session = peer::unpack<peer::MovedSession>(value);
    return session && queue_import({{std::make_shared<peer::MovedSession>(std::move(*session)),
                                     std::string(keys::kArrived).append(key)},
                                    {kSelf, context_.durable.next()}});
  });
}

bool SessionMoves::arrived(uint32_t node, uint64_t position, peer::MovedSession session) {
  for (peer::MovedSubscription& moved : session.subscriptions)
    if (moved.since_ms != 0) moved.since_ms = context_.earliest_ms(node, moved.since_ms);
  broker::DurableSessions& durable = context_.durable;
  const broker::ImportSession task{std::make_shared<peer::MovedSession>(std::move(session)),
                                   session::keys::of(keys::kArrived, durable.next())};
  if (!queue_import({task, {node, position}})) return false;
  durable.put(task.record_key, pack(*task.session));
  advance(task.session->row.key);
  return true;
}

bool SessionMoves::queue_import(Import import) {
  const peer::MovedSession& session = *import.task.session;
  const auto record = session::decode_session(session.record, context_.durable.clock());
  if (!record || record->key() != session.row.key) return false;
  importing_.insert(import.source);
  forwarder_.set_locked(session.row.key, true);
  keys_[session.row.key].imports.push_back(std::move(import));
  return true;
}

void SessionMoves::begin_import(const std::string& key, Operations& operations) {
  const broker::ImportSession task = operations.imports.front().task;
  operations.running = std::move(operations.imports.front());
  operations.imports.pop_front();
  const peer::SessionValue& row = task.session->row;
  const SessionRow* const local = context_.table.local(key);
  const SessionRow* const latest = context_.table.holder(context_.table.find_client(key), row.owner).row;
  if ((local && !same_owner(local->owner, row.owner)) || (latest && latest->clean_stamp > row.next_stamp)) {
    end_inflight(*task.session);
    context_.durable.erase(task.record_key);
    return finish(key);
  }
  if (local && local->stamp < row.next_stamp) {  // the session has to be later than its forwarding record
    peer::SessionValue later = *local;
    later.stamp = row.next_stamp;
    rows_.write_session(local->uid, later, local->durable);
  }
  std::get<Import>(operations.running).merges = local != nullptr;
  if (local) merge_times(*local, *task.session);
  ++(local ? context_.counters.sessions_merged : context_.counters.sessions_moved_in);
  context_.mail.send(local ? local->worker : context_.mail.home_of(key), task);
}

/// Remembers a session that may have packet ids beyond its messages in flight: those that its last node could not rule
/// out, or those that a merge releases.
void SessionMoves::note_import(const peer::MovedSession& moved, bool merged) {
  const SessionRow* const local = context_.table.local(moved.row.key);
  const auto record = session::decode_session(moved.record, context_.durable.clock());
  if (local && (merged || moved.inflight.size() > record->maybe_sent)) uncertain_.insert(local->uid);
}

/// Drops the messages of a session that has ended on its way. Those of shared groups go to other members, except for
/// sent QoS 2 messages [MQTT-4.8.2-5].
void SessionMoves::end_inflight(const peer::MovedSession& ended) {
  const uint64_t maybe_sent = session::decode_session(ended.record, context_.durable.clock())->maybe_sent;
  for (size_t i = 0; i < ended.inflight.size(); ++i) {
    const auto entry = session::decode_entry(ended.inflight[i].record);
    if (entry && entry->released) continue;
    const bool shared = entry && !entry->shared.empty() && (entry->qos == 1 || i >= maybe_sent);
    const session::MessagePtr message = shared ? context_.durable.adopt(ended.inflight[i].message, {}) : nullptr;
    if (auto member = message ? forwarder_.choose(entry->shared, *message) : std::nullopt)
      forwarder_.dispatch({message, std::move(*member)});
    else
      context_.book.turn_away(context_.counters, DropReason::peer_session_ended,
                              {session::client_id_in(ended.row.key)});
  }
}

uint64_t SessionMoves::installed(uint32_t node) const {
  if (!importing_.empty() && importing_.begin()->first == kSelf) return 0;
  const auto first = importing_.lower_bound({node, 0});
  return first != importing_.end() && first->first == node ? first->second - 1 : context_.peers[node].record.received;
}

}  // namespace ph::cluster
