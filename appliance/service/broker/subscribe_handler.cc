#include "service/broker/subscribe_handler.h"

#include <algorithm>
#include <map>
#include <utility>

#include "codec/mqtt/text.h"
#include "core/mqtt_topics/level_tree.h"

namespace ph::broker {

using mqtt::ReasonCode;

namespace {

constexpr uint64_t kFilterCostMean = 4096;  // bytes for each subscription that a session may have

/// Returns the memory that a subscription takes: the session, the journal and the indexes have the filter.
uint64_t filter_cost(ByteView filter) {
  return 256 + 5 * filter.size();
}

/// Returns whether a subscription gets retained messages [MQTT-3.3.1-9 .. 11]; those of shared groups do not.
bool gets_retained(uint8_t handling, bool fresh, ByteView filter) {
  return (handling == 0 || (handling == 1 && fresh)) && !mqtt::shared_filter(filter);
}

/// Logs a refused filter. `early`: it was refused before SubscribeHandler::subscribe().
void report_refusal(const ClientConnection& connection, ByteView filter, ReasonCode code, bool early) {
  Cause cause = early ? Cause::filter_exclusive : Cause::subscriptions_full;
  if (code == ReasonCode::not_authorized) cause = Cause::subscription_denied;
  if (code == ReasonCode::topic_filter_invalid) cause = Cause::filter_too_deep;
  connection.visit.report(cause, {{"filter", filter}});
}

}  // namespace

// --- SUBSCRIBE

/// Asks the home workers of exclusive filters first. The filters of a packet are subscribed to together.
void SubscribeHandler::on_subscribe(ClientConnection& connection, const mqtt::Subscribe& subscribe) {
  auto pending = std::make_shared<PendingSubscribe>();
  pending->connection = connection.id();
  pending->uid = connection.client->uid;
  pending->packet_id = subscribe.packet_id;
  mqtt::for_each_subscription_id(subscribe.properties.raw, [&](uint32_t i) { pending->id = i; });
  pending->rows.reserve(subscribe.filters.size());
  for (const mqtt::Filter& f : subscribe.filters) {
    PendingSubscribe::Row row;
    row.options = f;
    row.filter = context_.names.filter(connection, f.filter);
    if (exclusive_filter(row.filter)) row.held = connection.client->session->subscriptions().contains(row.filter);
    const bool mounted = !connection.mountpoint.empty();
    const std::string without_mountpoint = mounted ? unmounted(connection.mountpoint, row.filter) : std::string();
    const std::string& inner = mounted ? without_mountpoint : row.filter;
    if (!access_.may_subscribe(connection, inner, f.qos)) {
      context_.counters.subscribe_denied.add();
      row.refused = ReasonCode::not_authorized;
    }
    pending->rows.push_back(std::move(row));
  }
  pending->missing = 1;  // some answers come at once: subscribe_all() must not run before all were requested
  for (size_t i = 0; i < pending->rows.size(); ++i) {
    const auto exclusive = exclusive_filter(pending->rows[i].filter);
    if (!exclusive || pending->rows[i].refused) continue;
    ++pending->missing;
    routes_.exclusive().request(std::string(*exclusive), *connection.client, [this, pending, i](bool granted) {
      if (!granted) pending->rows[i].refused = ReasonCode::quota_exceeded;
      if (--pending->missing == 0) subscribe_all(*pending);
    });
  }
  if (--pending->missing == 0) subscribe_all(*pending);
}

/// Releases an exclusive filter that was granted but not subscribed to.
void SubscribeHandler::give_back(const PendingSubscribe::Row& row, uint64_t uid) {
  const auto exclusive = exclusive_filter(row.filter);
  if (exclusive && !row.refused && !row.held) routes_.exclusive().release(std::string(*exclusive), uid);
}

void SubscribeHandler::subscribe_all(PendingSubscribe& pending) {
  ClientConnection* const connection = connections_.find(pending.connection);
  if (!connection || !connection->client || connection->client->uid != pending.uid) {
    for (const PendingSubscribe::Row& row : pending.rows) give_back(row, pending.uid);
    return;
  }
  Client& client = *connection->client;
  std::vector<ReasonCode> reasons;
  std::vector<std::string> retained;
  reasons.reserve(pending.rows.size());
  retained.reserve(std::min<size_t>(pending.rows.size(), context_.options.subscriptions_max));
  std::vector<const SubscriptionMap::value_type*> granted;
  granted.reserve(pending.rows.size());
  for (PendingSubscribe::Row& row : pending.rows) {
    mqtt::Filter filter = row.options;
    filter.filter = row.filter;
    const Subscribed result = row.refused ? Subscribed{*row.refused} : subscribe(client, filter, pending.id);
    reasons.push_back(result.reason);
    if (is_error(result.reason)) {
      report_refusal(*connection, row.filter, result.reason, row.refused.has_value());
      give_back(row, pending.uid);
      continue;
    }
    granted.push_back(&*result.place);
    if (gets_retained(filter.retain_handling, result.fresh, row.filter) &&
        retained.size() < context_.options.subscriptions_max)
      retained.push_back(std::move(row.filter));
  }
  const bool gets_kept = !granted.empty() && events_.expect_kept(client);
  // A packet may name one filter a hundred thousand times. The journal gets it once, with the last options.
  if (gets_kept || client.session->durable() || context_.hub) {
    std::ranges::sort(granted, {}, &SubscriptionMap::value_type::first);
    granted.erase(std::ranges::unique(granted).begin(), granted.end());
  }
  std::vector<std::string> claims;
  for (const SubscriptionMap::value_type* subscription : granted) {
    store(client, *subscription);
    if (gets_kept) claims.push_back(subscription->first);
  }
  auto acknowledge = [this, id = pending.connection, packet_id = pending.packet_id, claims = std::move(claims),
                      reasons = std::move(reasons)](RetainedOffers::Filters selected) mutable {
    ClientConnection* const subscriber = connections_.find(id);
    if (!subscriber || !subscriber->client) return;
    subscriber->channel().suback(packet_id, std::move(reasons));
    if (!claims.empty()) events_.send_kept(*subscriber->client, claims);
    offers_.add(*subscriber->client, std::move(selected));
  };
  const bool with_qos = std::ranges::any_of(granted, [](const auto* one) { return one->second.qos > 0; });
  when_subscribed(client, with_qos, [this, retained = std::move(retained), then = std::move(acknowledge)]() mutable {
    offers_.select(std::move(retained), std::move(then));
  });
}

/// Calls `then` when no message can miss the client's new subscriptions. `with_qos`: one of them has QoS 1 or 2.
void SubscribeHandler::when_subscribed(const Client& client, bool with_qos, port::Task then) {
  if (context_.hub && with_qos && client.connection)
    then = [this, last = std::move(then), id = client.connection->id()]() mutable {
      if (const ClientConnection* const subscriber = connections_.find(id); subscriber && subscriber->client) {
        SubscribedAt& at = subscriber->client->subscribed;
        at.last = context_.loop.exact_now();
        at.first = std::min(at.first, at.last);
      }
      last();
    };
  if (context_.hub)
    then = [this, last = std::move(then), promised = client.durable || with_qos]() mutable {
      context_.hub->when_known(std::move(last), promised);
    };
  if (!client.session->durable()) return context_.mail.when_routes_known(std::move(then));
  context_.mail.when_routes_known([this, turn = context_.durable->turn(), then = std::move(then)]() mutable {
    context_.durable->after(turn, std::move(then));
  });
}

ReasonCode SubscribeHandler::apply(ClientConnection& connection, const port::SubscriptionChange& change,
                                   port::Task done) {
  Client& client = *connection.client;
  const std::string filter = context_.names.filter(connection, change.filter);
  if (change.end) {
    auto& subscriptions = client.session->subscriptions();
    if (const auto it = subscriptions.find(filter); it != subscriptions.end()) unsubscribe(client, it);
  } else {
    if (exclusive_filter(filter)) return ReasonCode::topic_filter_invalid;
    if (connection.access && !access_.may_keep_subscription(connection, filter, change.qos))
      return ReasonCode::not_authorized;
    const Subscribed result =
        subscribe(client, {filter, change.qos, change.no_local, change.retain_as_published, change.retain_handling}, 0);
    if (is_error(result.reason)) return result.reason;
    store(client, *result.place);
    if (gets_retained(change.retain_handling, result.fresh, filter)) offer_retained(connection.id(), {filter});
  }
  when_subscribed(client, !change.end && change.qos > 0, std::move(done));
  return ReasonCode::success;
}

std::string SubscribeHandler::replace(Client& client, const std::vector<mqtt::Filter>& filters, uint32_t id,
                                      port::Task done) {
  std::string fault;
  for (const mqtt::Filter& filter : filters) {
    const Subscribed result = subscribe(client, filter, id);
    if (is_error(result.reason))
      fault = "the broker refuses \"" + std::string(filter.filter) + "\": " + std::string(mqtt::name(result.reason));
    else
      store(client, *result.place);
  }
  auto& subscriptions = client.session->subscriptions();
  for (auto it = subscriptions.begin(); it != subscriptions.end();)
    it = std::ranges::count(filters, ByteView(it->first), &mqtt::Filter::filter) > 0 ? std::next(it)
                                                                                     : unsubscribe(client, it);
  when_subscribed(client, std::ranges::any_of(filters, [](const mqtt::Filter& f) { return f.qos > 0; }),
                  std::move(done));
  return fault;
}

std::vector<std::string> SubscribeHandler::auto_subscribe(ClientConnection& connection) {
  // A client that resumes its session knows that it was away, so earlier gaps are no reason to disconnect it.
  if (context_.hub) connection.client->subscribed.first = context_.loop.exact_now();
  if (connection.listener->for_gateways) return {};
  std::vector<std::string> granted, retained;
  bool with_qos = false;
  for (const settings::AutoSubscribe& a : context_.options.auto_subscriptions) {
    const std::string filter = context_.names.auto_filter(
        a, connection.mountpoint, connection.client->session->client_id(), username_of(connection));
    if (!mqtt::filter_valid(filter)) continue;  // for example, because the client has no user name
    const auto handling = static_cast<uint8_t>(a.retain_handling);
    const Subscribed result = subscribe(
        *connection.client, {filter, static_cast<uint8_t>(a.qos), a.no_local, a.retain_as_published, handling}, 0);
    if (is_error(result.reason)) {
      report_refusal(connection, filter, result.reason, false);
      continue;
    }
    store(*connection.client, *result.place);
    if (gets_retained(handling, result.fresh, filter)) retained.push_back(filter);
    granted.push_back(filter);
    with_qos |= result.place->second.qos > 0;
  }
  if (context_.hub && with_qos) when_subscribed(*connection.client, true, [] {});
  if (!granted.empty() && events_.expect_kept(*connection.client))
    send_kept_after_connack(connection, std::move(granted));
  return retained;
}

void SubscribeHandler::send_kept_after_connack(ClientConnection& connection, std::vector<std::string> filters) {
  when_subscribed(*connection.client, false, [this, id = connection.id(), filters = std::move(filters)] {
    context_.loop.post([this, id, filters] {
      ClientConnection* const subscriber = connections_.find(id);
      if (subscriber && subscriber->client) events_.send_kept(*subscriber->client, filters);
    });
  });
}

void SubscribeHandler::offer_retained(uint64_t connection, std::vector<std::string> filters) {
  if (filters.empty()) return;
  offers_.select(std::move(filters), [this, connection](RetainedOffers::Filters selected) {
    ClientConnection* const subscriber = connections_.find(connection);
    if (subscriber && subscriber->client) offers_.add(*subscriber->client, std::move(selected));
  });
}

/// Records the pattern of a filter with "+" that has more than wildcard_levels_max levels. Returns false if the pattern
/// is new and this worker has kDeepPatternsMax of them.
///
/// The pattern of a filter is the set of its levels with "+". A PUBLISH follows at most one path of the index for each
/// pattern, however many filters have it, and n levels permit 2^n patterns. A pattern counts until the node stops;
/// otherwise sessions that move away would make room for further ones, and the index would have no bound.
bool SubscribeHandler::admit_pattern(ByteView filter) {
  if (mqtt::topic_levels(filter) <= context_.options.wildcard_levels_max) return true;
  const auto shared = mqtt::shared_filter(filter);
  ByteView rest = shared ? shared->filter : exclusive_filter(filter).value_or(filter);
  const size_t last = rest.rfind('+');
  if (last == ByteView::npos || mqtt::topic_levels(rest) <= context_.options.wildcard_levels_max) return true;
  rest = rest.substr(0, last + 1);
  std::vector<bool> pattern;
  for (bool more = true; more;) pattern.push_back(topics::take_level(rest, more) == "+");
  if (deep_patterns_.size() >= kDeepPatternsMax) return deep_patterns_.contains(pattern);
  deep_patterns_.insert(std::move(pattern));
  return true;
}

/// Adds the subscription to the session and to the routes, not yet to the journal.
SubscribeHandler::Subscribed SubscribeHandler::subscribe(Client& client, const mqtt::Filter& filter, uint32_t id) {
  const BrokerOptions& options = context_.options;
  if (exclusive_filter(filter.filter) == ByteView()) return {ReasonCode::topic_filter_invalid};
  if (filter.filter.size() > UINT16_MAX) return {ReasonCode::topic_filter_invalid};  // because of its mountpoint
  auto& subscriptions = client.session->subscriptions();
  auto it = subscriptions.lower_bound(filter.filter);
  const bool fresh = it == subscriptions.end() || it->first != filter.filter;
  if (mqtt::topic_levels(filter.filter) > options.channel.topic_levels_max ||
      (fresh && !admit_pattern(filter.filter))) {
    context_.counters.limit_topic_levels.add();
    return {ReasonCode::topic_filter_invalid};
  }
  if (fresh) {
    const uint64_t cost = filter_cost(filter.filter);
    const bool full = subscriptions.size() >= options.subscriptions_max ||
                      client.filters.bytes() + cost > options.subscriptions_max * kFilterCostMean;
    if (full || !client.filters.fits(cost)) {
      (full ? context_.counters.limit_subscriptions : context_.counters.limit_user_budget).add();
      return {ReasonCode::quota_exceeded, true};
    }
    client.filters.set(client.filters.bytes() + cost);
    if (subscriptions.empty()) client.subscribed.first = Instant::max();
    it = subscriptions.emplace_hint(it, std::string(filter.filter), session::Subscription{});
    routes_.add(client, it->first, it->second);
  }
  session::Subscription& s = it->second;
  s.qos = static_cast<uint8_t>(std::min<uint32_t>(filter.qos, options.channel.qos_max));
  s.no_local = filter.no_local;
  s.retain_as_published = filter.retain_as_published;
  s.id = id;
  return {static_cast<ReasonCode>(s.qos), fresh, it};
}

void SubscribeHandler::store(const Client& client, const SubscriptionMap::value_type& subscription) {
  if (client.session->durable()) context_.durable->subscribed(client.uid, subscription.first, subscription.second);
  if (context_.hub) context_.hub->report(client, subscription.first, &subscription.second);
}

// --- the end of subscriptions

void SubscribeHandler::on_unsubscribe(ClientConnection& connection, const mqtt::Unsubscribe& packet) {
  auto& subscriptions = connection.client->session->subscriptions();
  std::vector<ReasonCode> reasons;
  for (ByteView filter : packet.filters) {
    const auto it = subscriptions.find(context_.names.filter(connection, filter));
    if (it == subscriptions.end()) {
      reasons.push_back(ReasonCode::no_subscription_existed);
      continue;
    }
    unsubscribe(*connection.client, it);
    reasons.push_back(ReasonCode::success);
  }
  auto acknowledge = [this, id = connection.id(), packet_id = packet.packet_id,
                      reasons = std::move(reasons)]() mutable {
    ClientConnection* const client = connections_.find(id);
    if (client) client->channel().unsuback(packet_id, std::move(reasons));
  };
  context_.when_stored(*connection.client, [this, then = std::move(acknowledge)]() mutable {
    context_.when_cluster_informed(std::move(then));
  });
}

SubscriptionMap::iterator SubscribeHandler::unsubscribe(Client& client, SubscriptionMap::iterator it) {
  client.filters.set(client.filters.bytes() - filter_cost(it->first));
  routes_.remove(client, it->first, it->second);
  if (client.session->durable()) context_.durable->unsubscribed(client.uid, it->first);
  if (context_.hub) context_.hub->report(client, it->first, nullptr);
  return client.session->subscriptions().erase(it);
}

bool SubscribeHandler::apply_rules(Client& client) {
  const ClientConnection* const connection = client.connection;
  if (connection) client.checks_queue = client.session->in_flight() + client.session->queued() > 0 || client.parked;
  const bool was_narrowed = std::exchange(client.narrowed, false);
  bool cut_off = false;
  auto& subscriptions = client.session->subscriptions();
  for (auto it = subscriptions.begin(); it != subscriptions.end();) {
    const Standing standing =
        connection ? access_.standing(*connection, it->first, it->second.qos) : access_.standing(client, it->first);
    if (standing == Standing::narrowed && !was_narrowed)
      report(context_, client, Cause::subscription_narrowed, {{"filter", it->first}});
    client.narrowed = client.narrowed || standing == Standing::narrowed;
    if (standing == Standing::whole || standing == Standing::narrowed) {
      ++it;
      continue;
    }
    cut_off = cut_off || standing == Standing::cut_off;
    context_.counters.subscribe_denied.add();
    report(context_, client, Cause::subscription_denied, {{"filter", it->first}});
    it = unsubscribe(client, it);
  }
  return cut_off;
}

void SubscribeHandler::on(const ExclusiveRevoked& m) {
  Client* const client = context_.find_client(m.key);
  if (!client || client->arriving) return;  // the message is repeated
  auto& subscriptions = client->session->subscriptions();
  const auto it = subscriptions.find("$exclusive/" + m.filter);
  if (it == subscriptions.end()) return;
  unsubscribe(*client, it);
  if (client->connection) return client->connection->visit.dismiss(Cause::exclusive_revoked, {{"filter", m.filter}});
  report(context_, *client, Cause::exclusive_revoked, {{"filter", m.filter}});
}

// --- sessions from another worker or from the store

void SubscribeHandler::charge_filters(Client& client) {
  uint64_t cost = 0;
  for (const auto& [filter, subscription] : client.session->subscriptions()) cost += filter_cost(filter);
  client.filters.set(cost);
}

void SubscribeHandler::restore(Client& client, const std::string& filter, const session::Subscription& subscription) {
  const auto [it, fresh] = client.session->subscriptions().emplace(filter, subscription);
  if (fresh) routes_.add(client, it->first, it->second);
  admit_pattern(filter);  // counts the pattern; a subscription that was granted stays in any case
  if (context_.hub) context_.hub->report(client, filter, &subscription);
}

}  // namespace ph::broker
