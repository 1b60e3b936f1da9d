#include "service/broker/subscription_gaps.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "service/broker/client_connection.h"

namespace ph::broker {
namespace {

/// The connections within a gap, and the number of messages that only this node can count.
struct Affected {
  std::set<uint64_t> connections;
  uint64_t uncounted = 0;
};

bool is_within(const SubscriptionGap& gap, const Client& client) {
  return client.connection != nullptr && (!client.durable || gap.missed->durable) &&
         client.subscribed.first <= gap.until && client.subscribed.last >= gap.from;
}

Affected find_on_any_topic(const SubscriptionGap& gap, const Connections& connections) {
  const auto crosses_nodes = [](const auto& one) { return one.second.qos > 0 && !node_local(one.first); };
  Affected out;
  for (const auto& [id, connection] : connections.all()) {
    const Client* const client = connection->client;
    if (client != nullptr && is_within(gap, *client) &&
        std::ranges::any_of(client->session->subscriptions(), crosses_nodes))
      out.connections.insert(id);
  }
  if (!out.connections.empty()) out.uncounted = gap.missed->uncounted;
  return out;
}

Affected find_by_topics(const SubscriptionGap& gap, const Connections& connections, RouteReplica& routes) {
  Affected out;
  std::map<std::string, uint64_t, std::less<>> groups;  // with their uncounted messages
  for (const peer::MissedTopic& missed : gap.missed->topics) {
    bool any = false;
    routes.match(missed.topic, false, [&](const RouteReplica::Node& node) {
      for (const RouteReplica::Subscriber& one : node.local) {
        if (one.subscription->qos == 0 || !is_within(gap, *one.client)) continue;
        out.connections.insert(one.client->connection->id());
        any = true;
      }
      if (node.groups)
        for (const auto& group : *node.groups) groups[*group->key()] += missed.uncounted;
    });
    if (any) out.uncounted += missed.uncounted;
  }
  if (groups.empty()) return out;
  for (const auto& [id, connection] : connections.all()) {
    const Client* const client = connection->client;
    if (client == nullptr || client->groups == 0 || !is_within(gap, *client)) continue;
    for (const auto& [filter, subscription] : client->session->subscriptions()) {
      const auto group = groups.find(filter);
      if (subscription.qos == 0 || group == groups.end()) continue;
      out.connections.insert(id);
      out.uncounted += std::exchange(group->second, 0);
    }
  }
  return out;
}

}  // namespace

void close_gap(const SubscriptionGap& gap, WorkerContext& context, Connections& connections, RouteReplica& routes) {
  const Affected affected =
      gap.missed->topics.empty() ? find_on_any_topic(gap, connections) : find_by_topics(gap, connections, routes);
  if (affected.connections.empty()) return;
  context.hub->state.gap_disconnects += affected.connections.size();
  context.turn_away(DropReason::peer_subscription_unknown, {gap.node, affected.uncounted});
  for (const uint64_t id : affected.connections)
    if (ClientConnection* const connection = connections.find(id))
      connection->visit.dismiss(Cause::messages_missed, {{"peer", gap.node}});
}

}  // namespace ph::broker
