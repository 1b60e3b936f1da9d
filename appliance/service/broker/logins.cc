#include "service/broker/logins.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"
#include "codec/mqtt/text.h"
#include "core/session/gateway_session.h"
#include "service/broker/bridge.h"

namespace ph::broker {

using mqtt::ReasonCode;

namespace {

constexpr Duration kFlappingSweep = 30s;

session::MessagePtr will_message(const mqtt::Will& will) {
  std::string scratch;
  auto m = std::make_shared<session::Message>();
  m->topic = will.topic;
  m->payload = Slice(std::string(will.payload));
  m->properties = mqtt::forwarded(will.properties, scratch);
  m->qos = will.qos;
  m->retain = will.retain;
  m->expiry = will.properties.message_expiry;
  return m;
}

/// Returns 16 bytes for a client id. With `crypto` no client can derive them from ids that it was given itself.
std::string random_id(const port::Crypto* crypto, Random& random) {
  if (crypto) return crypto->random(16);
  std::string out;
  put_key(out, random.next());
  put_key(out, random.next());
  return out;
}

/// Returns the identity that a verdict has established. The mountpoint is not known yet.
session::Owner owner_of(const Verdict& verdict, const ListenerOptions& listener) {
  using Kind = session::Owner::Kind;
  if (verdict.proof.method == AuthMethod::unverified) return {Kind::anonymous, {}, {}};
  if (verdict.username) return {Kind::user, *verdict.username, {}};
  if (listener.for_operators) return {Kind::operators, {}, {}};
  return {verdict.client_id ? Kind::certificate : Kind::anonymous, {}, {}};
}

}  // namespace

void Logins::on_connect(ClientConnection& connection, const mqtt::Connect& connect) {
  if (context_.stopping) return connection.visit.refuse(Cause::node_stopping);
  if (context_.redirect) return connection.visit.refuse(Cause::node_evacuating);
  PendingConnect pending;
  pending.client_id = connect.client_id;
  pending.peer = connection.peer().address;
  pending.clean_start = connect.clean_start;
  pending.bridge = connect.bridge;
  if (connect.version == mqtt::Version::v5) {
    const uint32_t requested = connect.properties.session_expiry.value_or(0);
    pending.expiry = std::min(requested, context_.options.session_expiry_max);
    if (pending.expiry != requested) pending.expiry_in_connack = pending.expiry;
  } else if (!connect.clean_start) {
    pending.expiry = context_.options.session_expiry_seconds();
  }
  // A durable session adds data that waits for the disk, for example its will.
  const bool disk_behind = pending.expiry > 0 && context_.durable && context_.durable->far_behind();
  if (context_.overloaded || disk_behind) {
    context_.counters.connects_shed.add();
    return connection.visit.refuse(Cause::node_overloaded);
  }
  const ListenerOptions& listener = *connection.listener;
  if (listener.for_gateways) {
    pending.owner.mountpoint = session::kGatewayMountpoint;
    pending.owner.kind = session::Owner::Kind::certificate;
    return claims_.connect(connection.id(), std::move(pending));
  }
  if (connect.client_id.empty() && !listener.allow_empty_clientid) {
    constexpr ReasonCode kCode = ReasonCode::client_identifier_not_valid;
    return connection.visit.refuse(Cause::bad_packet,
                                   {{"packet", "connect"},
                                    {"reason", name(kCode)},
                                    {"detail", "the id is empty, and listener.allow_empty_clientid is false"}},
                                   kCode);
  }
  if (!connect.client_id.starts_with(listener.clientid_prefix)) return connection.visit.refuse(Cause::client_id_prefix);
  if (connect.client_id.empty()) {
    pending.assigned = true;
    pending.client_id = "auto-" + to_hex(random_id(context_.options.security.crypto, context_.loop.random()));
  }
  if (connect.will)
    pending.will = session::SessionWill{will_message(*connect.will), connect.will->properties.will_delay.value_or(0)};
  authenticate(connection, connect, std::move(pending));
}

void Logins::connection_closed(uint64_t connection) {
  scram_.erase(connection);
  authenticator_.cancel(connection);
}

void Logins::on(uint32_t, const ConnectionEnded& m) {
  const SecurityOptions& options = context_.options.security;
  if (!flapping_.ended(m.address + '\0' + m.client_id, options.flapping, context_.loop.now())) return;
  context_.counters.flapping.add();
  log_info("client_flapped", {{"client_id", m.client_id}, {"address", m.address}});
  if (options.on_flapping) options.on_flapping(m.client_id, m.address);
}

void Logins::tick(Instant now) {
  if (now < flapping_sweep_) return;
  flapping_sweep_ = now + kFlappingSweep;
  flapping_.sweep(context_.options.security.flapping, now);
}

void Logins::authenticate(ClientConnection& connection, const mqtt::Connect& connect, PendingConnect&& pending) {
  Login login;
  login.client_id = pending.client_id;
  if (connect.username) login.username = *connect.username;
  if (connect.password) login.password = *connect.password;
  login.peer = connection.peer().address;
  login.address = security::address_of_peer(login.peer);
  login.source = security::network_of(login.address);
  login.certificate_name = connection.peer().certificate_name;
  login.psk_identity = connection.peer().psk_identity;
  login.listener = connection.listener;
  const security::Identity claimed{login.client_id, std::nullopt, login.address};
  if (access_.ban_of(claimed, login.username)) return refuse_banned(connection);
  if (connect.properties.authentication_method)
    return begin_scram(connection, connect.properties, std::move(pending), std::move(login));
  authenticator_.check(
      connection.id(), std::move(login),
      [this, ticket = connection.id(), pending = std::move(pending)](const Login& checked, Verdict&& verdict) mutable {
        admit(ticket, std::move(pending), checked, std::move(verdict));
      });
}

/// Applies the keys of the listener and the user to a login that a method has accepted.
ReasonCode Logins::check_names(const Login& login, Verdict& verdict) const {
  const ListenerOptions& listener = *login.listener;
  if (listener.for_operators) return ReasonCode::success;
  if (!authenticator_.still_accepts(verdict.proof, listener, login.address))
    return ReasonCode::not_authorized;  // a reload
  if (is_ended_login(access_.policy(), verdict.proof, login.certificate_name, verdict.username.value_or(""),
                     context_.loop.wall_now()))
    return ReasonCode::not_authorized;
  if (listener.username_as_clientid) {
    const std::string name = verdict.username.value_or("");
    if (name.empty() || name.size() > context_.options.channel.client_id_max) return ReasonCode::not_authorized;
    verdict.client_id = name;
  }
  // The restrictions of a user hold for its name, whichever method vouches for it. Its rights do not.
  const security::User* const user = access_.policy() && verdict.username
                                         ? realm_of(access_.policy(), listener.realm)->user(*verdict.username)
                                         : nullptr;
  const bool admitted = user ? user->admits(verdict.client_id.value_or(login.client_id)) : !verdict.local_user;
  return admitted ? ReasonCode::success : ReasonCode::not_authorized;
}

/// Most clients have the proof of the client before them, and share it.
std::shared_ptr<const LoginProof> Logins::shared_proof(const LoginProof& proof) {
  if (!last_proof_ || *last_proof_ != proof) last_proof_ = std::make_shared<const LoginProof>(proof);
  return last_proof_;
}

void Logins::admit(uint64_t ticket, PendingConnect&& pending, const Login& login, Verdict&& verdict) {
  ClientConnection* const connection = connections_.find(ticket);
  if (!connection || !connection->channel().opening()) return;  // the client left while its password was checked
  if (!is_error(verdict.reason)) verdict.reason = check_names(login, verdict);
  if (is_error(verdict.reason)) {
    if (!login.token_fault.empty()) connection->visit.report(Cause::bad_token, {{"cause", login.token_fault}});
    return connection->visit.refuse(
        Cause::bad_login, {{"username", connection->visit.username}, {"reason", name(verdict.reason)}}, verdict.reason);
  }
  if (const std::string& origin = connection->peer().origin;
      !Authenticator::accepts_page(verdict.proof, *login.listener, origin)) {
    context_.counters.logins_failed.add();
    return connection->visit.refuse(Cause::web_page, {{"origin", origin}});
  }
  const bool verified = verdict.proof.method != AuthMethod::unverified;
  if (!connection->authenticated(verified ? verdict.username : std::nullopt))
    return connection->visit.refuse(Cause::listener_full);
  if (verdict.client_id) {
    pending.assigned = *verdict.client_id != pending.client_id;
    pending.client_id = *verdict.client_id;
    connection->visit.client_id = pending.client_id;
  }
  if (verdict.expires) connection->expires = context_.loop.now() + (*verdict.expires - context_.loop.wall_now());
  // Records and logs separate a user name from other text by control characters.
  if (verdict.username && !verdict.username->empty() && !security::name_valid(*verdict.username))
    return connection->visit.refuse(Cause::bad_username, {{"username", *verdict.username}});
  connection->local_user = verdict.local_user;
  connection->proof = shared_proof(verdict.proof);
  pending.owner = owner_of(verdict, *connection->listener);
  pending.address = login.source;
  recognize_bridge(*connection, pending, login, verdict);
  context_.names.mount(*connection, pending.client_id);
  pending.owner.mountpoint = connection->mountpoint;
  std::string quota = context_.options.quota_name(pending.owner, pending.client_id);
  if (pending.will && wills_.full(*pending.will->message, quota)) {
    context_.counters.limit_wills.add();
    return connection->visit.refuse(Cause::wills_full);
  }
  connection->quota = std::make_shared<const std::string>(std::move(quota));
  check_access(*connection, std::move(pending), login, std::move(verdict));
}

/// A bridge has the bridge bit, or a will for its own state: version 5 lacks that bit, and Mosquitto omits it with
/// `try_private false`.
void Logins::recognize_bridge(ClientConnection& connection, PendingConnect& pending, const Login& login,
                              Verdict& verdict) {
  const bool announces = pending.will && pending.will->message->topic.starts_with(kBridgeStatePrefix);
  if (!pending.bridge && !announces) return;
  std::string state = bridge_state_topic(pending.client_id);
  if (announces && pending.will->message->topic != state) {
    // If the listener has replaced its id, a bridge names the state of another one. It can work without that will.
    if (pending.will->message->topic != bridge_state_topic(login.client_id)) return;
    context_.counters.publish_denied.add();
    connection.visit.report(Cause::will_denied, {{"topic", pending.will->message->topic}});
    pending.will.reset();
  }
  const auto denies_rest = std::ranges::find_if(verdict.claims, [](const auto& rule) { return rule.topics.empty(); });
  verdict.claims.insert(denies_rest, bridge_state_rule(state));
  connection.bridge_state = std::move(state);
}

/// Applies the rules to the client and its will. As for a PUBLISH, the rules see the topic after rewriting.
void Logins::check_access(ClientConnection& connection, PendingConnect&& pending, const Login& login,
                          Verdict&& verdict) {
  const uint64_t ticket = connection.id();
  if (!access_.policy()) {
    if (!rename_will(connection, pending)) return;
    return claims_.connect(ticket, std::move(pending));
  }
  security::Identity identity{pending.client_id, std::move(verdict.username), login.address,
                              login.listener->loopback_only(), connection.mountpoint};
  // Bans may have changed, and the names are verified only now.
  if (access_.ban_of(identity, login.username)) return refuse_banned(connection);
  connection.access =
      std::make_unique<security::Access>(realm_of(access_.policy(), verdict.proof.realm), std::move(identity),
                                         verdict.superuser, std::move(verdict.claims));
  if (!username_of(connection).empty()) std::string().swap(connection.visit.username);  // frees its memory
  if (!rename_will(connection, pending)) return;
  if (!pending.will) return claims_.connect(ticket, std::move(pending));
  const session::MessagePtr will = pending.will->message;
  access_.when_will_decided(
      connection, *will,
      [this, ticket, will, pending = std::move(pending)](ClientConnection& client, bool may) mutable {
        if (!may) return refuse_will(client, will->topic);
        claims_.connect(ticket, std::move(pending));
      });
}

/// Gives the will the broker's name for its topic. If the client must not publish to it, refuses the client
/// and returns false.
bool Logins::rename_will(ClientConnection& connection, PendingConnect& pending) {
  if (!pending.will) return true;
  std::string topic = context_.names.topic(connection, pending.will->message->topic, pending.client_id);
  const ByteView inner = ByteView(topic).substr(connection.mountpoint.size());
  if (belongs_to_broker(connection, inner) || topic.size() > UINT16_MAX) {
    refuse_will(connection, topic);
    return false;
  }
  if (topic == pending.will->message->topic) return true;
  auto renamed = std::make_shared<session::Message>(*pending.will->message);
  renamed->topic = std::move(topic);
  pending.will->message = std::move(renamed);
  return true;
}

void Logins::refuse_banned(ClientConnection& connection) {
  context_.counters.banned.add();
  connection.visit.refuse(Cause::banned);
}

void Logins::refuse_will(ClientConnection& connection, ByteView topic) {
  context_.counters.publish_denied.add();
  connection.visit.refuse(Cause::will_denied, {{"topic", topic}});
}

}  // namespace ph::broker
