#include "service/broker/client_access.h"

#include <algorithm>
#include <utility>

#include "core/session/gateway_session.h"
#include "service/broker/bridge.h"
#include "service/broker/delayed.h"

namespace ph::broker {

using security::Action;
using security::HttpVerdict;
using security::Ruling;

namespace {

/// Returns the topic of a PUBLISH to which the rules apply; nullopt: it is refused without them.
std::optional<ByteView> without_delay(ByteView topic) {
  if (topic.starts_with("$SYS/")) return std::nullopt;
  if (!topic.starts_with(mqtt::kDelayedPrefix)) return topic;
  const auto delayed = mqtt::delayed_topic(topic);
  return delayed ? std::optional(delayed->topic) : std::nullopt;
}

session::Publisher publisher_of(const session::Session& session) {
  return {session.client_id(), session.owner().username, session.owner().mountpoint, {}};
}

ByteView without(ByteView mountpoint, ByteView topic) {
  return topic.starts_with(mountpoint) ? topic.substr(mountpoint.size()) : topic;
}

bool default_rules_deny(const security::Access& access, ByteView filter) {
  if (!access.policy()->options().default_rules) return false;
  return std::ranges::any_of(security::default_rules(access.who().local), [&](const security::Rule& rule) {
    return rule.action != Action::publish && std::ranges::any_of(rule.topics, [&](const security::TopicRule& topic) {
             return topic.exact ? topic.filter == filter : security::covers(topic.filter, filter);
           });
  });
}

/// Returns true if the filter is denied only by rules that cover less than the filter, at any QoS. `granted`: a token
/// or a server may permit what no rule matches.
bool denies_only_part(const security::Access& access, ByteView filter, bool granted) {
  for (const int qos : {0, 1, 2})
    if (access.ruling(filter, Action::subscribe, {static_cast<uint8_t>(qos)}) != Ruling::deny) return false;
  const Ruling of_all_topics = access.ruling(filter, Action::receive);
  if (of_all_topics != Ruling::open) return of_all_topics == Ruling::allow;
  return !default_rules_deny(access, security::subject_of(filter)) &&
         (granted || access.policy()->no_match() == security::Permission::allow);
}

}  // namespace

ClientAccess::ClientAccess(WorkerContext& context, port::Network& network, Connections& connections,
                           const Authenticator& authenticator)
    : context_(context),
      connections_(connections),
      authenticator_(authenticator),
      authorizer_(context.options.security.authorizer, context.loop, network, context.counters) {
  set_policy(context.options.security.policy);
}

void ClientAccess::set_policy(security::PolicyPtr policy) {
  policy_ = std::move(policy);
  absent_access_.clear();
  context_.sessions.may_receive = nullptr;
  if (policy_) context_.sessions.may_receive = std::bind_front(&ClientAccess::may_receive, this);
}

/// A message may wait from before a rule has ended its subscription. One that a present subscription matches passes,
/// because `allow eq #` and automatic subscriptions include topics that the client could not name itself.
bool ClientAccess::may_get_waiting(const ClientConnection& connection, ByteView topic) const {
  for (const int qos : {1, 2, 0})
    if (may_keep_subscription(connection, topic, static_cast<uint8_t>(qos))) return true;
  return std::ranges::any_of(connection.client->session->subscriptions(), [&](const auto& subscription) {
    return security::covers(security::subject_of(subscription.first), topic);
  });
}

/// Like may_get_waiting(), but a subscription vouches only for topics that it could have on their own, at its QoS.
bool ClientAccess::may_get_narrowed(const ClientConnection& connection, ByteView topic) const {
  bool matched = false;
  for (const auto& [filter, subscription] : connection.client->session->subscriptions()) {
    if (!security::covers(security::subject_of(filter), topic)) continue;
    if (may_keep_subscription(connection, topic, subscription.qos) ||
        may_keep_subscription(connection, filter, subscription.qos))
      return true;
    matched = true;
  }
  return !matched && may_get_waiting(connection, topic);
}

/// The next connection checks the queue. This check only keeps denied messages from displacing permitted ones.
bool ClientAccess::may_collect(const session::Session& offline, ByteView topic) {
  const Client* const client = any_narrowed_ ? context_.find_client(offline.key()) : nullptr;
  if (!client || !client->narrowed || may_keep_subscription(*client, topic)) return true;
  return std::ranges::any_of(client->session->subscriptions(), [&](const auto& subscription) {
    return security::covers(security::subject_of(subscription.first), topic) &&
           may_keep_subscription(*client, subscription.first);
  });
}

bool ClientAccess::may_receive(const session::Session& session, const session::Output* output, ByteView topic) {
  if (policy_->options().reads == security::Reads::subscription) {
    const auto* const connection = static_cast<const ClientConnection*>(output);
    if (!connection) return may_collect(session, topic);
    if (!connection->client || !connection->access) return true;
    if (connection->client->narrowed) return may_get_narrowed(*connection, topic);
    return !connection->client->checks_queue || may_get_waiting(*connection, topic);
  }
  topic = without(session.owner().mountpoint, topic);
  if (output) {
    const auto& access = static_cast<const ClientConnection*>(output)->access;
    return !access || access->may_receive(topic);
  }
  if (session::is_gateway_session(session.owner())) return true;  // its grant decides
  // If the rights of an offline client are not certain, the message waits for the check at its next connection.
  if (session.owner().kind == session::Owner::Kind::operators || may_have_other_rights(session.owner().username))
    return true;
  return in_any_realm(publisher_of(session), [&](security::Access& access) {
    return access.policy()->asks_addresses() || access.may_receive(topic);
  });
}

const security::Ban* ClientAccess::ban_of(const security::Identity& client, std::optional<ByteView> claimed) const {
  return policy_ ? policy_->bans().find(client, claimed, context_.loop.wall_now()) : nullptr;
}

// --- connected clients

/// Returns the answer of the server, if it was asked.
std::optional<HttpVerdict::Result> ClientAccess::decision(const ClientConnection& connection,
                                                          const security::AccessQuestion& question) const {
  if (!connection.decisions) return std::nullopt;
  const auto row = connection.decisions->rows.find(question.key());
  return row == connection.decisions->rows.end() ? std::nullopt : std::optional(row->second.result);
}

/// The rules decide first, then the server, then the defaults.
bool ClientAccess::allowed(const ClientConnection& connection, const security::AccessQuestion& question) const {
  security::Access& access = *connection.access;
  const bool publish = question.action == Action::publish;
  auto by_default = [&] {
    return publish ? access.may_publish(question.topic, question.flags())
                   : access.may_subscribe(question.topic, question.qos);
  };
  if (!authorizer_.on()) return by_default();
  const Ruling ruling = access.ruling(question.topic, question.action, question.flags());
  if (ruling != Ruling::open) return ruling == Ruling::allow;
  const auto answer = decision(connection, question);
  if (answer == HttpVerdict::Result::allow) return true;
  if (answer == HttpVerdict::Result::deny) return false;
  return by_default();
}

bool ClientAccess::may_publish(const ClientConnection& connection, ByteView topic, uint8_t qos, bool retain) const {
  return authorizer_.on() ? allowed(connection, {Action::publish, std::string(topic), qos, retain})
                          : connection.access->may_publish(topic, {qos, retain});
}

bool ClientAccess::may_subscribe(const ClientConnection& connection, ByteView filter, uint8_t qos) const {
  return !connection.access || allowed(connection, {Action::subscribe, std::string(filter), qos, false});
}

bool ClientAccess::may_keep_will(const ClientConnection& connection, const session::Message& will) const {
  const ByteView topic = ByteView(will.topic).substr(connection.mountpoint.size());
  return authorizer_.on() ? connection.access->ruling(topic, Action::publish, {will.qos, will.retain}) != Ruling::deny
                          : connection.access->may_publish(topic, {will.qos, will.retain});
}

bool ClientAccess::may_keep_subscription(const ClientConnection& connection, ByteView filter, uint8_t qos) const {
  if (context_.names.auto_subscribed(*connection.client->session, filter)) return true;
  const std::string inner = unmounted(connection.mountpoint, filter);
  if (!authorizer_.on()) return connection.access->may_subscribe(inner, qos);
  return connection.access->ruling(inner, Action::subscribe, {qos}) != Ruling::deny;
}

Standing ClientAccess::standing(const ClientConnection& connection, ByteView filter, uint8_t qos) {
  if (may_keep_subscription(connection, filter, qos)) return Standing::whole;
  const std::string inner = unmounted(connection.mountpoint, filter);
  return denies_only_part(*connection.access, inner, authorizer_.on()) ? standing_of_part(inner) : Standing::denied;
}

/// The other ways to read have their own check of each message, which does not ask the rules for subscriptions.
Standing ClientAccess::standing_of_part(ByteView filter) {
  if (security::subject_of(filter) != filter || policy_->options().reads != security::Reads::subscription)
    return Standing::cut_off;
  any_narrowed_ = true;
  return Standing::narrowed;
}

// --- questions to the server

bool ClientAccess::ready_for(ClientConnection& connection, const mqtt::Publish& publish) {
  if (!connection.access) return true;
  const auto topic = without_delay(publish.topic);
  if (!topic) return true;
  std::string named(*topic);
  if (connection.renames)
    named = context_.names.topic(connection, *topic, connection.client->session->client_id())
                .substr(connection.mountpoint.size());
  Questions questions;
  questions.push_back({Action::publish, std::move(named), publish.qos, publish.retain});
  return ask_first(connection, std::move(questions));
}

bool ClientAccess::ready_for(ClientConnection& connection, const mqtt::Subscribe& subscribe) {
  if (!connection.access) return true;
  Questions questions;
  for (const mqtt::Filter& f : subscribe.filters)
    questions.push_back({Action::subscribe,
                         unmounted(connection.mountpoint, context_.names.filter(connection, f.filter)), f.qos, false});
  return ask_first(connection, std::move(questions));
}

/// Asks the questions that neither a rule nor an earlier answer decides. Returns true if there are none.
bool ClientAccess::ask_first(ClientConnection& connection, Questions questions) {
  if (!connection.decisions) connection.decisions = std::make_unique<Decisions>();
  Decisions& known = *connection.decisions;
  if (std::exchange(known.resuming, false) || !authorizer_.on()) return true;
  authorizer_.trim(known);
  std::erase_if(questions, [&](const security::AccessQuestion& q) {
    return connection.access->ruling(q.topic, q.action, q.flags()) != Ruling::open || decision(connection, q);
  });
  if (questions.empty()) return true;
  ask_one(connection, std::make_shared<Questions>(std::move(questions)), 0);
  return false;
}

void ClientAccess::ask_one(ClientConnection& connection, std::shared_ptr<Questions> questions, size_t next) {
  const security::AccessQuestion& question = (*questions)[next];
  authorizer_.ask(connection.id(), security::authorization_question(connection.access->who(), question),
                  [this, id = connection.id(), questions, next](Decisions::Row row) {
                    ClientConnection* const client = connections_.find(id);
                    if (!client || !client->channel().open()) return;
                    client->decisions->rows.insert_or_assign((*questions)[next].key(), row);
                    if (next + 1 < questions->size() && !row.failed) return ask_one(*client, questions, next + 1);
                    // If the server fails, one timeout has to be enough for a packet with thousands of filters.
                    for (size_t i = next + 1; i < questions->size(); ++i)
                      client->decisions->rows.insert_or_assign((*questions)[i].key(), row);
                    client->decisions->resuming = true;
                    client->resume(&session::Channel::go_on);
                  });
}

void ClientAccess::when_will_decided(ClientConnection& connection, const session::Message& will,
                                     std::move_only_function<void(ClientConnection&, bool)> then) {
  security::AccessQuestion question{Action::publish, will.topic.substr(connection.mountpoint.size()), will.qos,
                                    will.retain};
  const bool open =
      authorizer_.on() && connection.access->ruling(question.topic, Action::publish, question.flags()) == Ruling::open;
  if (!open) return then(connection, allowed(connection, question));
  std::string text = security::authorization_question(connection.access->who(), question);
  authorizer_.ask(
      connection.id(), std::move(text),
      [this, id = connection.id(), question = std::move(question), then = std::move(then)](Decisions::Row row) mutable {
        ClientConnection* const client = connections_.find(id);
        if (!client || !client->channel().opening()) return;
        client->decisions = std::make_unique<Decisions>();
        client->decisions->rows.insert_or_assign(question.key(), row);
        then(*client, allowed(*client, question));
      });
}

// --- absent clients

/// Returns whether ask(rights) is true for the present rights of the client in some realm.
template <class Ask>
bool ClientAccess::in_any_realm(const session::Publisher& absent, const Ask& ask) {
  if (absent_access_.empty() || absent_ != absent) {
    // The default rules depend on the listener. If it may have been a loopback one, its permissions remain.
    security::Identity identity{absent.client_id, std::nullopt, security::address_of_peer(absent.address),
                                std::ranges::any_of(context_.options.listeners, &ListenerOptions::loopback_only),
                                absent.mountpoint};
    if (!absent.username.empty()) identity.username = absent.username;
    absent_ = absent;
    absent_access_.clear();
    const auto add = [&](const security::PolicyPtr& policy) {
      const security::User* const user = policy->user(absent.username);
      absent_access_.push_back(std::make_unique<security::Access>(policy, identity, user && user->superuser));
    };
    add(policy_);
    for (const auto& [name, realm] : policy_->realms()) add(realm);
  }
  return std::ranges::any_of(absent_access_, [&](const auto& access) { return ask(*access); });
}

/// Returns whether absent clients may have had rights from a token or a server.
bool ClientAccess::may_have_other_rights(ByteView username) const {
  return authorizer_.on() || authenticator_.rights_from_others() || (username.empty() && authenticator_.trusts_names());
}

bool ClientAccess::may_publish(const session::Publisher& absent, ByteView topic) {
  if (!policy_ || absent.client_id.empty()) return true;
  topic = without(absent.mountpoint, topic);
  return in_any_realm(absent, [&](security::Access& access) {
    const security::User* const user = access.policy()->user(absent.username);
    if (ban_of(access.who()) || (user && user->disabled)) return false;
    if (access.policy()->asks_addresses() && !access.who().address) return true;
    const Ruling ruling = access.ruling(topic, Action::publish);
    if (ruling != Ruling::open) return ruling == Ruling::allow;
    if (topic == bridge_state_topic(absent.client_id)) return true;  // allowed together with the bridge
    return may_have_other_rights(absent.username) || access.may_publish(topic);
  });
}

/// The will of a client that is banned or was deleted is not published.
bool ClientAccess::may_publish_will(Client& client, const session::Message& will) {
  if (!policy_) return true;
  const session::Session& session = *client.session;
  const std::shared_ptr<security::Access> access = std::exchange(client.will.access, nullptr);
  if (!access) return may_publish(publisher_of(session), will.topic);
  if (ban_of(access->who())) return false;
  const auto superuser = superuser_now(*access, client.will.local_user, client.will.realm);
  if (!superuser) return false;
  access->follow(realm_of(policy_, client.will.realm), *superuser);
  const ByteView topic = without(session.owner().mountpoint, will.topic);
  return authorizer_.on() ? access->ruling(topic, Action::publish, {will.qos, will.retain}) != Ruling::deny
                          : access->may_publish(topic, {will.qos, will.retain});
}

std::optional<bool> ClientAccess::superuser_now(const security::Access& access, bool local_user,
                                                const std::string& realm) const {
  const security::User* user = realm_of(policy_, realm)->user(access.who().username.value_or(""));
  if (user ? user->disabled : local_user) return std::nullopt;
  return local_user ? user->superuser : access.superuser();
}

bool ClientAccess::may_keep_subscription(const Client& offline, ByteView filter) {
  const session::Session& session = *offline.session;
  if (session::is_gateway_session(session.owner()) || context_.names.auto_subscribed(session, filter)) return true;
  const std::string inner = unmounted(session.owner().mountpoint, filter);
  return in_any_realm(publisher_of(session), [&](const security::Access& access) {
    // A banned client keeps its subscriptions, because bans end; until then it cannot connect.
    if (ban_of(access.who()) || access.policy()->asks_addresses() || access.may_subscribe(inner)) return true;
    return may_have_other_rights(session.owner().username) && access.ruling(inner, Action::subscribe) == Ruling::open;
  });
}

Standing ClientAccess::standing(const Client& offline, ByteView filter) {
  if (may_keep_subscription(offline, filter)) return Standing::whole;
  const session::Session& session = *offline.session;
  const std::string inner = unmounted(session.owner().mountpoint, filter);
  const bool in_part = in_any_realm(publisher_of(session), [&](const security::Access& access) {
    return denies_only_part(access, inner, may_have_other_rights(session.owner().username));
  });
  return in_part ? standing_of_part(inner) : Standing::denied;
}

}  // namespace ph::broker
