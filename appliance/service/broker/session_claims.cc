#include "service/broker/session_claims.h"

#include <utility>

#include "base/log.h"
#include "codec/mqtt/text.h"
#include "service/broker/session_listing.h"

namespace ph::broker {
namespace {

/// Returns whether the session must not be given to a client with this identity. An expired session has no owner.
bool denies(const Client* client, const session::Owner& claimant, Instant now) {
  if (!client || client->only_will() || claimant.may_have_session_of(client->session->owner())) return false;
  const auto ends_at = client->session->ends_at();
  return client->connection || !ends_at || now < *ends_at;
}

}  // namespace

SessionClaims::SessionClaims(WorkerContext& context, Connections& connections, Sessions& sessions,
                             SubscribeHandler& subscriptions, RouteReplica& routes, Router& router, DurableAcks& acks,
                             PublishResults& results, Wills& wills, SessionQuota& quota)
    : context_(context),
      connections_(connections),
      sessions_(sessions),
      subscriptions_(subscriptions),
      routes_(routes),
      router_(router),
      acks_(acks),
      results_(results),
      wills_(wills),
      quota_(quota) {}

// --- claims

void SessionClaims::connect(uint64_t ticket, PendingConnect&& pending) {
  pending.key = session::session_key(pending.owner.mountpoint, pending.client_id);
  const PendingConnect& c = connects_.emplace(ticket, std::move(pending)).first->second;
  if (context_.hub)
    return context_.hub->send(LockSession{c.key, owner_text(c.owner), ticket,
                                          quota_.has_room(context_.options.quota_name(c.owner, c.client_id)),
                                          c.clean_start, c.removal != nullptr, c.expiry > 0, c.peer});
  claim(c.key, ticket);
}

void SessionClaims::claim(const std::string& key, uint64_t ticket) {
  const uint32_t home = context_.mail.home_of(key);
  if (home != context_.index) return context_.mail.send(home, ClaimSession{key, ticket});
  if (const auto grant = directory_.claim(key, {home, ticket})) granted(ticket, grant->holder);
}

void SessionClaims::on(uint32_t, const SessionLocked& m) {
  if (is_error(m.reason)) {
    if (m.reason == mqtt::ReasonCode::quota_exceeded) context_.counters.limit_sessions.add();
    refuse_client(m.ticket, m.reason);
    return;
  }
  claim(connects_.at(m.ticket).key, m.ticket);
}

void SessionClaims::connection_closed(uint64_t ticket) {
  const auto it = connects_.find(ticket);
  if (it == connects_.end()) return;
  it->second.will.reset();  // it may be large, and is not needed any more
  if (context_.hub) context_.hub->send(CancelLock{it->second.key, ticket});
}

void SessionClaims::on(uint32_t from, const ClaimSession& m) {
  const auto grant = directory_.claim(m.key, {from, m.ticket});
  if (grant) context_.mail.send(from, ClaimGranted{m.ticket, grant->holder});
}

/// Ends the claim: the session is open, has moved, or does not exist (kNoWorker).
void SessionClaims::settle(const std::string& key, uint32_t holder) {
  if (const uint32_t home = context_.mail.home_of(key); home == context_.index)
    on(home, ClaimSettled{key, holder});
  else
    context_.mail.send(home, ClaimSettled{key, holder});
  if (context_.hub) context_.hub->send(UnlockSession{key});
}

void SessionClaims::on(uint32_t, const ClaimSettled& m) {
  const auto next = directory_.settle(m.key, m.holder);
  if (next) context_.mail.send(next->claim.worker, ClaimGranted{next->claim.ticket, next->holder});
}

void SessionClaims::on(uint32_t from, const SessionEnded& m) {
  directory_.released(m.key, from);
}

void SessionClaims::on(uint32_t, const ClaimGranted& m) {
  granted(m.ticket, m.holder);
}

void SessionClaims::granted(uint64_t ticket, uint32_t holder) {
  if (holder == kNoWorker || holder == context_.index) return open(ticket);
  const PendingConnect& pending = connects_.at(ticket);
  context_.mail.send(holder, RequestSession{pending.key, ticket, pending.owner, {pending.peer, pending.clean_start}});
}

void SessionClaims::on(uint32_t from, const SessionDenied& m) {
  refuse(m.ticket, from);
}

void SessionClaims::on(uint32_t, const SessionAbsent& m) {
  open(m.ticket, m.was_durable);
}

/// Refuses a client because the session of its client id, on worker `holder`, belongs to another owner.
void SessionClaims::refuse(uint64_t ticket, uint32_t holder) {
  settle(refuse_client(ticket, mqtt::ReasonCode::not_authorized), holder);
}

/// Answers a CONNECT with an error. Returns the key of its session.
std::string SessionClaims::refuse_client(uint64_t ticket, mqtt::ReasonCode reason) {
  const PendingConnect pending = std::move(connects_.extract(ticket).mapped());
  const bool foreign = reason == mqtt::ReasonCode::not_authorized;
  if (foreign) context_.counters.sessions_denied.add();
  ClientConnection* const connection = find_connecting(ticket);
  if (!connection) return pending.key;
  if (foreign)
    connection->visit.refuse(Cause::session_of_other_user,
                             {{"username", pending.owner.username}, {"mountpoint", pending.owner.mountpoint}});
  else
    connection->visit.refuse(
        reason == mqtt::ReasonCode::quota_exceeded ? Cause::sessions_full : Cause::session_unavailable, {}, reason);
  return pending.key;
}

/// Returns null if the connection has ended meanwhile, or if there never was one.
ClientConnection* SessionClaims::find_connecting(uint64_t ticket) const {
  ClientConnection* const connection = connections_.find(ticket);
  return connection && connection->channel().opening() ? connection : nullptr;
}

// --- opening a session of this worker

/// Opens the session of a granted claim. If there is one, it is on this worker. `ended_durable`: a durable session was
/// ended for this claim, which has to be on disk before CONNACK.
void SessionClaims::open(uint64_t ticket, bool ended_durable) {
  const PendingConnect& claimant = connects_.at(ticket);
  Client* client = context_.find_client(claimant.key);
  if (denies(client, claimant.owner, context_.loop.now())) return refuse(ticket, context_.index);
  auto node = connects_.extract(ticket);
  PendingConnect& pending = node.mapped();
  if (client) client = sessions_.take_over(pending.key, {pending.peer, pending.clean_start});
  if (client && pending.clean_start) {  // [MQTT-3.1.2-4]
    ended_durable = client->session->durable();
    sessions_.end(*client, pending.removal != nullptr);
    client = nullptr;
  }
  ClientConnection* const connection = find_connecting(ticket);
  if (connection && client) return attach(std::move(pending), *connection, *client, true);
  if (connection) return open_new(std::move(node), ended_durable);
  if (client) sessions_.schedule(*client);
  if (pending.removal && ended_durable)
    context_.durable->once_durable(context_.durable->turn(), [removal = std::move(pending.removal)] {});
  settle(pending.key, client ? context_.index : kNoWorker);
}

void SessionClaims::open_new(Connects::node_type node, bool ended_durable) {
  const uint64_t ticket = node.key();
  PendingConnect& pending = node.mapped();
  ClientConnection& connection = *connections_.find(ticket);
  SessionQuota::Answer room = quota_.request(context_.options.quota_name(pending.owner, pending.client_id),
                                             pending.address, pending.expiry > 0);
  for (SessionQuota::Candidate& other : room.displaced) {
    const uint32_t worker = other.worker;
    context_.mail.send_or_handle(worker, EvictSession{std::move(other)});
  }
  if (!room.slot) {
    (context_.counters.*room.reached).add();
    connection.visit.refuse(Cause::sessions_full);
    return settle(pending.key, kNoWorker);
  }
  Client& client = sessions_.add(make_session(pending), sessions_.new_uid());
  client.quota = std::move(*room.slot);
  const bool keep = context_.durable && pending.expiry > 0;
  if (keep || ended_durable) return attach_when_stored(std::move(node), client, keep);
  attach(std::move(pending), connection, client, false);
}

std::unique_ptr<session::Session> SessionClaims::make_session(const PendingConnect& pending) {
  auto session = std::make_unique<session::Session>(pending.client_id, context_.sessions);
  session->set_owner(pending.owner, pending.address);
  return session;
}

/// CONNACK promises that the new session is stored (`keep`), and that an old one is gone. The claim is held until both
/// are on disk, so no other connection uses the session meanwhile.
void SessionClaims::attach_when_stored(Connects::node_type node, Client& client, bool keep) {
  const uint64_t ticket = node.key();
  client.session->set_expiry(node.mapped().expiry);
  client.durable = keep;
  if (keep) {
    // In a partition, a client can alternate between two sessions. Equal packet ids would look like repetitions to it.
    client.session->keep(client.uid,
                         static_cast<uint16_t>(1 + (context_.hub ? context_.loop.random().below(65535) : 0)));
    client.session->detach(context_.loop.now());  // its expiry begins now if the process restarts before attach()
  }
  connects_.insert(std::move(node));  // for connection_closed()
  DurableSessions& durable = *context_.durable;
  durable.mark_dirty();
  if (context_.hub) context_.hub->report(client);
  auto finish = [this, ticket] {
    PendingConnect pending = std::move(connects_.extract(ticket).mapped());
    Client& stored = *context_.find_client(pending.key);
    if (ClientConnection* const connection = find_connecting(ticket))
      return attach(std::move(pending), *connection, stored, false);
    stored.session->detach(context_.loop.now());
    if (pending.clean_start) {
      // The client has got no CONNACK, so it may come back for its old session. This empty one would answer with
      // session present 1, and the client would neither subscribe again nor know of its loss.
      sessions_.end(stored);
      return settle(pending.key, kNoWorker);
    }
    settle(pending.key, context_.index);
    sessions_.schedule(stored);
  };
  // The next CONNECT of the client may come to another node, which has to find the session.
  durable.after(durable.turn(), [this, finish] { context_.when_cluster_informed(finish); });
}

/// The last step of CONNECT. `present`: the session existed before.
void SessionClaims::attach(PendingConnect&& pending, ClientConnection& connection, Client& client, bool present) {
  sessions_.unschedule(client);
  client.quota.set_address(pending.address);
  client.will.due.reset();
  client.will.access.reset();
  client.session->set_owner(std::move(pending.owner), std::move(pending.address));
  if (present) sessions_.set_budget(client);  // its owner may have been unknown
  client.session->set_expiry(pending.expiry);
  client.session->set_will(
      std::move(pending.will));  // the delayed will of the last connection is not sent [MQTT-3.1.3-9]
  wills_.changed(client);
  client.connection = &connection;
  connection.client = &client;
  std::string().swap(connection.visit.client_id);  // frees its memory
  context_.counters.clients.add();
  routes_.announce_online(client);
  if (context_.hub) context_.hub->report(client);
  settle(pending.key, context_.index);
  if (connection.access) subscriptions_.apply_rules(client);
  std::vector<std::string> retained = subscriptions_.auto_subscribe(connection);
  session::Acceptance acceptance;
  acceptance.session_present = present;
  if (pending.assigned) acceptance.assigned_client_id = pending.client_id;
  acceptance.session_expiry = pending.expiry_in_connack;
  acceptance.authentication_data = pending.auth_data;
  const std::string response =
      topics::fill_client(context_.options.response_information, pending.client_id, username_of(connection));
  acceptance.response_information = response;
  acceptance.mountpoint = connection.mountpoint;
  connections_.schedule_check(connection, context_.loop.now());  // keep-alive may be due before the timeout of CONNECT
  log_debug("client_connected", {{"client_id", client.session->client_id()}, {"address", connection.peer().address}});
  sessions_.client_events().connected(connection, pending.clean_start);
  // accept() has to be last: it handles the packets that followed CONNECT, which may end the session again.
  connection.channel().accept(*client.session, acceptance, context_.loop.now());
  subscriptions_.offer_retained(connection.id(), std::move(retained));
}

// --- moves

/// Gives up a session of this worker to a connection of another one.
void SessionClaims::on(uint32_t from, const RequestSession& m) {
  if (denies(context_.find_client(m.key), m.claimant, context_.loop.now()))
    return context_.mail.send(from, SessionDenied{m.ticket});
  Client* client = sessions_.take_over(m.key, m.successor);
  bool ended_durable = false;
  if (client && m.successor.clean_start) {
    ended_durable = client->session->durable();
    sessions_.end(*client);
    client = nullptr;
  }
  if (!client) {
    // Batches leave one after the other. If the new connection ended before the last one has left, its "connected"
    // would not wait any longer, and would overtake the "disconnected" of the old one.
    context_.mail.push();
    return context_.mail.send(from, SessionAbsent{m.ticket, ended_durable});
  }
  // The result of an open PUBLISH must find the session, or its placeholder, on some worker at all times.
  if (client->session->subscriptions().empty() && !client->session->is_taking(1))
    return on(from, FetchSession{m.key, m.ticket});
  context_.mail.send(from, SessionComing{m.ticket, client->session->subscriptions(), client->durable});
}

/// Routes the session's messages to this worker before the session is here. Client::handover stores them until then.
void SessionClaims::on(uint32_t from, SessionComing& m) {
  const PendingConnect& pending = connects_.at(m.ticket);
  Client& client = sessions_.add(make_session(pending), 0);
  client.arriving = true;
  client.durable = m.durable;
  if (m.durable) acks_.session_arriving(client);
  client.session->subscriptions() = std::move(m.subscriptions);
  for (auto& [filter, subscription] : client.session->subscriptions()) {
    // Messages of shared groups follow the session from its old worker (docs/shared.md).
    subscription.shared = nullptr;
    if (!mqtt::shared_filter(filter)) routes_.add(client, filter, subscription);
  }
  // Not when_routes_known(): a worker that has the routes may have sent a message here, but not yet to `from`.
  context_.mail.when_handled(
      [this, from, fetch = FetchSession{pending.key, m.ticket}] { context_.mail.send(from, fetch); });
}

void SessionClaims::on(uint32_t from, const FetchSession& m) {
  Client* const client = context_.find_client(m.key);
  // Messages of the client that are being stored are routed here, before any message from its new worker.
  if (client && client->recording > 0)
    return context_.durable->after(context_.durable->turn(), [this, from, m] { on(from, m); });
  if (client && client->offer)  // the retained messages enter the session first
    return context_.loop.post([this, from, m] { on(from, m); });
  SessionMoved moved;
  moved.ticket = m.ticket;
  context_.mail.push();  // announcements about the session must reach other workers before those of its new worker
  if (client) {
    moved.uid = client->uid;
    moved.slot = std::move(client->quota);
    moved.session = sessions_.extract(*client, from);
    moved.session->set_context(nullptr);
  }
  moved.seen = router_.handled();
  context_.mail.send(from, std::move(moved));
}

void SessionClaims::on(uint32_t, SessionMoved& m) {
  Client* client = context_.find_client(connects_.at(m.ticket).key);
  if (!m.session) {
    if (client) {
      for (const HandoverMessage& h : client->handover)
        context_.turn_away(DropReason::session_ended,
                           {client->session->client_id(), 1, h.copy.qos > 0 && h.message->qos > 0});
      sessions_.extract(*client, kNoWorker);
    }
    return open(m.ticket);
  }
  context_.counters.moves.add();
  m.session->set_context(&context_.sessions);
  if (client)
    move_in(*client, m);
  else
    client = &sessions_.add(std::move(m.session), m.uid);
  client->quota = std::move(m.slot);
  if (context_.hub) context_.hub->report(*client);
  SubscribeHandler::charge_filters(*client);
  wills_.count(*client);
  if (const auto& will = client->session->will())
    client->will.due = context_.loop.now() + std::chrono::seconds(will->delay);
  sessions_.schedule(*client);
  open(m.ticket);
}

/// Replaces the placeholder of SessionComing by the session, and delivers the messages that only this worker has.
void SessionClaims::move_in(Client& client, SessionMoved& moved) {
  moved.session->subscriptions() = std::move(client.session->subscriptions());  // with their places in this index
  client.session = std::move(moved.session);
  client.uid = moved.uid;
  client.arriving = false;
  for (auto& [filter, s] : client.session->subscriptions())
    if (mqtt::shared_filter(filter)) routes_.add(client, filter, s);
  acks_.session_arrived(client);
  if (context_.durable) context_.durable->mark_dirty();  // reports that waited for the handover
  router_.deliver_handover(client, moved.seen);
  for (const PublishResult& r : std::exchange(client.publish_results, {}))
    if (r.uid == moved.uid) results_.finish_here(client.session->key(), r);
}

/// Ends a session that a new one has displaced, unless its client has returned meanwhile.
void SessionClaims::on(uint32_t, const EvictSession& m) {
  Client* const client = context_.find_client(m.candidate.key);
  if (client && client->uid == m.candidate.uid && client->quota.displaced()) sessions_.evict(*client);
}

// --- operators and recovery

/// Claims each session as a client of its owner with a clean start would, but without a connection. So no other
/// connection opens or moves it meanwhile.
size_t SessionClaims::remove(const port::SessionChoice& choice, const std::shared_ptr<void>& done) {
  std::vector<std::string> keys;
  for (const Client* c : find_sessions(context_, choice)) keys.push_back(c->session->key());
  for (const std::string& key : keys) {
    const Client* const client = context_.find_client(key);
    if (!client) continue;
    PendingConnect pending;
    pending.client_id = client->session->client_id();
    pending.owner = client->session->owner();
    pending.removal = done;
    if (client->connection) client->connection->visit.dismiss(Cause::session_removed);
    connect(connections_.next_id(), std::move(pending));
  }
  return keys.size();
}

Client* SessionClaims::restore(uint64_t uid, const session::SessionRecord& record) {
  const std::string key = record.key();
  if (context_.find_client(key)) return nullptr;
  directory_.restore(key, context_.index);
  Client& client = sessions_.add(sessions_.session_of(uid, record), uid);
  client.quota = quota_.restore(context_.options.quota_name(record.owner, record.client_id), record.address);
  if (context_.hub) context_.hub->report(client);
  return &client;
}

}  // namespace ph::broker
