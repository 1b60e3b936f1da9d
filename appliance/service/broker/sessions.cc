#include "service/broker/sessions.h"

#include <algorithm>

namespace ph::broker {

Sessions::Sessions(WorkerContext& context, Connections& connections, RouteReplica& routes, Router& router,
                   DurableAcks& acks, EventDelivery& events, RetainedOffers& offers, Backpressure& backpressure,
                   Wills& wills)
    : context_(context),
      connections_(connections),
      routes_(routes),
      loads_(router.loads()),
      backlogs_(context, routes, events, router),
      acks_(acks),
      events_(events),
      offers_(offers),
      backpressure_(backpressure),
      wills_(wills) {}

uint64_t Sessions::new_uid() {
  return context_.durable ? context_.durable->next() : uint64_t{context_.index} << 48 | ++last_uid_;
}

Client& Sessions::add(std::unique_ptr<session::Session> session, uint64_t uid) {
  auto client = std::make_unique<Client>();
  client->session = std::move(session);
  client->uid = uid;
  client->durable = client->session->durable();
  Client& out = *client;
  context_.clients[out.session->key()] = std::move(client);
  context_.sorted_clients.insert(&out);
  set_budget(out);
  context_.counters.sessions.add();
  return out;
}

void Sessions::set_budget(Client& client) {
  const session::Session& session = *client.session;
  client.budget = context_.budgets.of(context_.options.quota_name(session.owner(), session.client_id()));
  client.session->set_budget(client.budget);
  client.will.charge.move_to(session::memory_of(client.budget));
  client.filters.move_to(session::memory_of(client.budget));
}

Client* Sessions::take_over(const std::string& key) {
  Client* client = context_.find_client(key);
  if (client && client->connection) {
    context_.counters.takeovers.add();
    client->connection->channel().kick(mqtt::ReasonCode::session_taken_over);  // [MQTT-3.1.4-3]
    client = context_.find_client(key);  // a session without expiry has ended with its connection
  }
  if (!client) return nullptr;
  client->quota.withdraw();
  // In a cluster, a will can be overdue because it has waited for the ownership of its session.
  if (context_.hub && client->will.due && *client->will.due <= context_.loop.now() && context_.publishes_wills())
    wills_.publish(*client);
  if (client->only_will() && (!context_.publishes_wills() || client->will.due > context_.loop.now()))
    wills_.discard(*client);
  const auto ends_at = client->session->ends_at();
  if (client->session->expiry() != 0 && (!ends_at || context_.loop.now() < *ends_at)) return client;
  end(*client);
  return nullptr;
}

// --- the end of a session

std::unique_ptr<session::Session> Sessions::extract(Client& client, uint32_t to) {
  hold(client);
  routes_.remove_all(client, to);
  if (client.session->durable()) context_.durable->leave(*client.session);
  acks_.session_arrived(client);
  context_.counters.will_bytes.subtract(client.will.bytes);
  context_.sorted_clients.erase(&client);
  auto session = std::move(client.session);
  context_.counters.sessions.subtract();
  context_.clients.erase(session->key());
  return session;
}

void Sessions::end(Client& client) {
  wills_.publish(client);  // a delay ends with the session [MQTT-3.1.2-8]
  routes_.exclusive().release_all(client, false);
  if (context_.hub) context_.hub->send(SessionGone{client.uid});
  const std::shared_ptr<session::Session> session = extract(client, kNoWorker);
  if (session->durable()) context_.durable->ending(*session);
  auto finish = [this, session] { backlogs_.drain(session); };
  // drain() reads the session's queue from the store, where the last entries may not have arrived.
  if (session->durable() && session->queued() > session->resident())
    context_.durable->once_durable(context_.durable->turn(), std::move(finish));
  else
    finish();
  const std::string key = session->key();
  context_.mail.send_or_handle(context_.mail.home_of(key), SessionEnded{key});
}

void Sessions::on_disconnect(ClientConnection& connection, const session::ChannelEnd& end) {
  Client& client = *std::exchange(connection.client, nullptr);
  backpressure_.ended(client);
  client.connection = nullptr;
  loads_.forget(client);
  context_.counters.clients.subtract();
  session::Session& session = *client.session;
  session.detach(context_.loop.now());
  if (context_.hub && (context_.stopping || end.reason == mqtt::ReasonCode::use_another_server))
    session.spare(context_.loop.now());
  if (client.offer) offers_.advance(client);
  events_.unpark(client, true);
  // Each address counts by itself, since any client can send the id of another one.
  if (end.reason != mqtt::ReasonCode::session_taken_over && !context_.stopping &&
      context_.options.security.flapping.enable)
    context_.mail.send_or_handle(context_.mail.home_of(session.client_id()),
                                 ConnectionEnded{session.client_id(), session.address()});
  if (end.session_expiry) session.set_expiry(std::min(*end.session_expiry, context_.options.session_expiry_max));
  if (!end.publish_will) {
    if (client.will.stored || (session.durable() && end.session_expiry)) close_when_stored(connection);
    wills_.discard(client);
  }
  // When a node of a cluster stops, subscribers remain on the others. A stored will is published after the next start.
  const bool silent = context_.stopping && (!context_.hub || session.durable());
  if (silent && !session.durable()) wills_.discard(client);
  // A successor may have the stored will. It then stays here until this node owns its sessions or discards them.
  const bool waits =
      !session.durable() && client.will.stored && !context_.owns_sessions() && !context_.hub->state.discarding;
  if (session.will() && !silent) {
    client.will.access = connection.access;
    client.will.local_user = connection.local_user;
    client.will.realm = connection.proof ? connection.proof->realm : std::string();
    const uint32_t delay = session.will()->delay;
    if (waits)
      client.will.due = context_.loop.now();
    else if (session.expiry() == 0 || (delay == 0 && context_.owns_sessions()))
      wills_.publish(client);
    else
      client.will.due = context_.loop.now() + std::chrono::seconds(delay);
  }
  if (session.expiry() == 0 && !waits) return this->end(client);
  routes_.announce_online(client);
  if (context_.hub) context_.hub->report(client);
  schedule(client);
}

/// DISCONNECT has no answer except the end of the connection. So the connection stays open until the changes that
/// DISCONNECT made to the session are on disk.
void Sessions::close_when_stored(ClientConnection& connection) {
  connection.lingers = true;
  context_.durable->once_durable(context_.durable->turn(), [this, id = connection.id()] {
    ClientConnection* const open = connections_.find(id);
    if (open) open->close();
  });
}

bool Sessions::delays_pubcomp(ClientConnection& connection, uint16_t packet_id, mqtt::ReasonCode reason) {
  DurableSessions* const durable = context_.durable.get();
  if (!connection.client->session->durable() || durable->may_send(durable->turn())) return false;
  durable->after(durable->turn(), [this, id = connection.id(), packet_id, reason] {
    ClientConnection* const open = connections_.find(id);
    if (open) open->channel().pubcomp(packet_id, reason);
  });
  return true;
}

// --- offline sessions

void Sessions::schedule(Client& client) {
  unschedule(client);
  const session::Session& session = *client.session;
  if (session.queued() == 0 && session.in_flight() == 0)
    client.quota.offer(session.detached_at(), {context_.index, session.key(), client.uid});
  client.due = client.will.due;
  const auto ends_at = session.ends_at();
  if (ends_at && (!client.due || *ends_at < *client.due)) client.due = ends_at;
  if (client.due) due_.emplace(*client.due, &client);
  loads_.update(client);
}

void Sessions::hold(Client& client) {
  unschedule(client);
  loads_.forget(client);
}

void Sessions::unschedule(Client& client) {
  if (!client.due) return;
  due_.erase({*client.due, &client});
  client.due.reset();
}

/// A record has the wall time at which its client left. After a step of the clock, as on a gateway without a clock
/// battery, the next start would count the step as absence, and end the session with its messages.
void Sessions::follow_wall_clock() {
  constexpr auto kStepMin = 10s;
  const session::Clock before = std::exchange(clock_, {context_.loop.exact_now(), context_.loop.wall_now()});
  if (std::chrono::abs(clock_.wall - before.wall_of(clock_.now)) < kStepMin) return;
  for (const auto& [due, client] : due_)
    if (client->session->durable()) context_.durable->touch(*client->session);
}

void Sessions::tick(Instant now) {
  follow_wall_clock();
  while (!due_.empty() && due_.begin()->first <= now) {
    Client& client = *due_.begin()->second;
    unschedule(client);
    if (client.will.due && *client.will.due <= now) wills_.publish(client);
    const auto ends_at = client.session->ends_at();
    if (ends_at && *ends_at <= now)
      end(client);
    else
      schedule(client);
  }
}

// --- recovery

void Sessions::restored(Client& client, bool was_attached) {
  SubscribeHandler::charge_filters(client);
  if (was_attached) client.session->detach(context_.loop.now());
  if (context_.hub && (was_attached || client.session->fuller_than(4))) client.session->spare(context_.loop.now());
  schedule(client);
}

void Sessions::restore_ending(uint64_t uid, const session::SessionRecord& record) {
  const auto session = std::make_shared<session::Session>(record.client_id, context_.sessions);
  session->restore(uid, record, context_.loop.now());
  backlogs_.drain(session);
}

}  // namespace ph::broker
