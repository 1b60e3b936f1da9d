#include "service/broker/sessions.h"

#include <algorithm>

#include "base/release_features.h"
#include "core/session/gateway_session.h"

namespace ph::broker {
namespace {

// The defaults that broker.session_expiry has had, in seconds.
constexpr uint32_t kFormerDefaultExpiries[] = {2 * 3600, 30 * 86'400};
constexpr Duration kPauseMin = 10s;          // a shorter one is not worth a new record for each session
constexpr Duration kUptimeIntervalMax = 1h;  // an idle node should not wear its flash memory out

/// Lets an offline session make room for new ones. That of a gateway never does, because the number of devices must not
/// cost its commands. Certificates limit the number of gateways.
void offer_for_eviction(const WorkerContext& context, Client& client, bool with_messages) {
  const session::Session& session = *client.session;
  const bool empty = session.queued() == 0 && session.in_flight() == 0;
  if (session::is_gateway_session(session.owner()) || (!empty && !with_messages)) return;
  client.quota.offer(session.detached_at(), {context.index, session.key(), client.uid});
}

}  // namespace

Sessions::Sessions(WorkerContext& context, Connections& connections, RouteReplica& routes, Router& router,
                   DurableAcks& acks, EventDelivery& events, RetainedOffers& offers, Backpressure& backpressure,
                   Wills& wills, const NodeIndexes& indexes)
    : context_(context),
      connections_(connections),
      routes_(routes),
      loads_(router.loads()),
      backlogs_(context, routes, events, router),
      client_events_(context, routes, router),
      acks_(acks),
      events_(events),
      offers_(offers),
      backpressure_(backpressure),
      wills_(wills),
      indexes_(indexes) {}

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

Client* Sessions::take_over(const std::string& key, const Successor& by) {
  Client* client = context_.find_client(key);
  if (client && client->connection) {
    context_.counters.takeovers.add();
    client->connection->visit.discarded = by.clean_start;
    const ByteView address = by.address.empty() ? ByteView("unknown") : ByteView(by.address);
    client->connection->visit.dismiss(Cause::session_taken_over, {{"new_address", address}});  // [MQTT-3.1.4-3]
    client = context_.find_client(key);  // a session without expiry has ended with its connection
  }
  if (!client) return nullptr;
  client->quota.withdraw();
  // A will can be overdue: its client is faster than the first tick after a crash, or it has waited in a cluster for
  // the ownership of its session.
  if (client->will.due && *client->will.due <= context_.loop.now() && context_.publishes_wills())
    wills_.publish(*client);
  if (client->only_will() && (!context_.publishes_wills() || client->will.due > context_.loop.now()))
    wills_.discard(*client);
  if (client->session->expiry() != 0 && !expired(*client->session)) return client;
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

bool Sessions::expired(const session::Session& session) const {
  const auto ends_at = session.ends_at();
  return ends_at && *ends_at <= paused_since_.value_or(context_.loop.now());
}

/// Returns the reason for the end of a session. A client of version 3 cannot request an expiry, and gets that of the
/// settings.
session::SessionDrop Sessions::cause_of_end(const session::Session& session) const {
  if (session.expiry() == 0 || !expired(session)) return DropReason::session_ended;
  if (session::is_gateway_session(session.owner())) return DropReason::command_session_expired;
  if (session.version() == mqtt::Version::v5) return DropReason::session_expired;
  return DropReason::session_expired_by_setting;
}

void Sessions::end(Client& client, bool removed) {
  constexpr session::SessionDrop kRemoved = DropReason::session_removed;
  end_for(client, removed ? kRemoved : cause_of_end(*client.session));
}

void Sessions::evict(Client& client) {
  PH_ASSERT(!client.connection, "a session in use is never displaced");
  if (!evicts_messages() && !client.session->vacant()) return client.quota.withdraw();
  context_.counters.sessions_evicted.add();
  report(context_, client, Cause::evicted_for_session);
  end_for(client, DropReason::session_evicted);
}

void Sessions::end_for(Client& client, session::SessionDrop why) {
  wills_.publish(client);  // a delay ends with the session [MQTT-3.1.2-8]
  routes_.exclusive().release_all(client, false);
  if (context_.hub) context_.hub->send(SessionGone{client.uid});
  const std::shared_ptr<session::Session> session = extract(client, kNoWorker);
  if (session->durable()) context_.durable->ending(*session);
  if (session->held() > 0) ending_.push_back(session);
  auto finish = [this, session, why] { backlogs_.drain(session, why); };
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
  // When a node of a cluster stops, a durable session goes on at another one. Its will follows a failover or the start.
  const bool silent = context_.stopping && context_.hub && session.durable();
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
  session::Session& session = *client.session;
  follow_setting(session);
  const bool with_messages = evicts_messages();
  if (!with_messages) withholds_offers_ = true;  // `finalize` can come before the first tick()
  offer_for_eviction(context_, client, with_messages);
  client.due = client.will.due;
  const auto ends_at = session.ends_at();
  if (ends_at && (!client.due || *ends_at < *client.due)) client.due = ends_at;
  if (client.due) due_.emplace(std::pair(*client.due, client.uid), &client);
  loads_.update(client);
}

void Sessions::hold(Client& client) {
  unschedule(client);
  loads_.forget(client);
}

void Sessions::unschedule(Client& client) {
  if (!client.due) return;
  due_.erase({*client.due, client.uid});
  client.due.reset();
}

/// Gives a persistent session of MQTT 3 the present value of broker.session_expiry.
void Sessions::follow_setting(session::Session& session) const {
  const uint32_t seconds = std::max(context_.options.session_expiry_seconds(), 1U);  // 0 marks a clean session
  if (session.version() == mqtt::Version::v5 || session.expiry() == 0 || session.expiry() == seconds) return;
  session.set_expiry(seconds);
  if (session.durable()) context_.durable->touch(session);
}

/// A node that does not own its sessions, for example without a majority, refuses their clients. If that time counted,
/// the sessions would expire at the very moment at which their clients could return.
void Sessions::end_pause(Instant now) {
  const Instant since = *std::exchange(paused_since_, std::nullopt);
  if (now - since < kPauseMin) return;
  std::vector<Client*> offline;
  for (const auto& [due, client] : due_)
    if (client->session->expiry() != 0) offline.push_back(client);
  for (Client* client : offline) {
    client->session->detach(std::min(client->session->detached_at() + (now - since), now));
    schedule(*client);
  }
}

/// Returns whether a new session may cost the messages of an offline one: only at a limit that the user has set. An
/// upgrade deletes no stored data.
bool Sessions::evicts_messages() const {
  if (context_.options.sessions_max == limits::kMqttSessionsMax) return false;
  return !context_.durable || indexes_.has(ReleaseFeature::session_eviction);
}

void Sessions::record_uptime() {
  uptime_recorded_ = context_.loop.now();
  if (!context_.durable || !context_.publishes_wills()) return;
  const auto stored = std::ranges::find_if(due_, [](const auto& due) { return due.second->session->durable(); });
  if (stored != due_.end()) context_.durable->touch(*stored->second->session);
}

/// A crash forgets the uptime since the last record, which extends each offline session by that time. So the interval
/// is a tenth of the expiry of the session that ends next.
void Sessions::keep_uptime(Instant now) {
  if (!context_.durable) return;
  if (std::exchange(lacks_uptime_, false))
    for (const auto& [due, client] : due_)
      if (client->session->durable()) context_.durable->touch(*client->session);
  if (due_.empty()) {
    uptime_recorded_ = now;
    return;
  }
  const Duration expiry = std::chrono::seconds(due_.begin()->second->session->expiry());
  if (now - uptime_recorded_ >= std::clamp<Duration>(expiry / 10, 1s, kUptimeIntervalMax)) record_uptime();
}

void Sessions::tick(Instant now) {
  if (const uint32_t setting = context_.options.session_expiry_seconds(); std::exchange(setting_, setting) != setting)
    for (const auto& [key, client] : context_.clients)
      client->due ? schedule(*client) : follow_setting(*client->session);
  // After a start, wills wait for the sessions and routes of the other nodes.
  if (!context_.publishes_wills()) {
    if (!paused_since_) paused_since_ = now;
    return;
  }
  if (paused_since_) end_pause(now);
  keep_uptime(now);
  if (!evicts_messages()) {
    withholds_offers_ = true;
  } else if (std::exchange(withholds_offers_, false)) {  // the data level has risen, or the limit was set
    for (const auto& [due, client] : due_) offer_for_eviction(context_, *client, true);
  }
  while (!due_.empty() && due_.begin()->first.first <= now) {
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

void Sessions::close_book(Instant now) {
  if (!context_.sessions.book.count_is_due(now, context_.clients.size())) return;
  size_t held = 0;
  for (const auto& [key, client] : context_.clients) held += client->session->held();
  std::erase_if(ending_, [](const auto& session) { return session.expired(); });
  for (const auto& session : ending_) held += session.lock()->held();
  context_.sessions.book.close(held);
}

// --- recovery

void Sessions::restored(Client& client, bool was_attached, bool has_uptime) {
  if (!has_uptime) lacks_uptime_ = true;
  SubscribeHandler::charge_filters(client);
  if (was_attached) client.session->detach(context_.loop.now());
  if (context_.hub && (was_attached || client.session->fuller_than(4))) client.session->spare(context_.loop.now());
  schedule(client);
}

std::unique_ptr<session::Session> Sessions::session_of(uint64_t uid, session::SessionRecord record) const {
  // An older record does not record whether its client chose the expiry. A value that a default or the setting can have
  // given it counts as theirs, unless that would shorten an expiry that an MQTT 5 client may have set.
  if (record.expiry_source == session::ExpirySource::unknown) {
    const uint32_t setting = context_.options.session_expiry_seconds();
    const bool by_default = std::ranges::count(kFormerDefaultExpiries, record.expiry) > 0;
    const bool follows = record.expiry == setting || (by_default && record.expiry < setting);
    record.expiry_source = follows && !session::is_gateway_session(record.owner) ? session::ExpirySource::setting
                                                                                 : session::ExpirySource::client;
  }
  auto session = std::make_unique<session::Session>(record.client_id, context_.sessions);
  session->restore(uid, record, context_.loop.now());
  return session;
}

void Sessions::restore_ending(uint64_t uid, const session::SessionRecord& record) {
  const std::shared_ptr<session::Session> session = session_of(uid, record);
  ending_.push_back(session);
  backlogs_.drain(session, cause_of_end(*session));
}

}  // namespace ph::broker
