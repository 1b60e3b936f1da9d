#include "service/bridge/options.h"

#include <algorithm>
#include <chrono>

#include "core/security/acl.h"
#include "core/settings/server_url.h"
#include "service/bridge/bridge_queue.h"
#include "service/bridge/mqtt_upstream.h"
#include "service/events/mqtt_target.h"
#include "service/events/proxy.h"

namespace ph::relay {
namespace {

/// Returns the filters without those that another one covers, because a broker may send a message once for each filter.
std::vector<bridge::Subscription> widest_filters(const std::vector<settings::UpstreamSubscription>& all) {
  const auto covers = [](const std::string& wide, const std::string& narrow) {
    return wide == narrow || (!wide.starts_with("$share/") && security::covers(wide, narrow));
  };
  std::vector<bridge::Subscription> out;
  for (const settings::UpstreamSubscription& s : all) {
    bridge::Subscription next{s.filter, static_cast<uint8_t>(s.qos)};
    const auto wider = std::ranges::find_if(out, [&](const auto& other) { return covers(other.filter, s.filter); });
    if (wider != out.end()) {
      wider->qos = std::max(wider->qos, next.qos);
      continue;
    }
    for (const bridge::Subscription& other : out)
      if (covers(s.filter, other.filter)) next.qos = std::max(next.qos, other.qos);
    std::erase_if(out, [&](const auto& other) { return covers(s.filter, other.filter); });
    out.push_back(std::move(next));
  }
  return out;
}

Result<MqttUpstreamOptions> mqtt_upstream_options(const settings::Settings& settings, const settings::Upstream& from,
                                                  const NodeId& broker) {
  const settings::Node& node = settings.node;
  const settings::MqttUpstream& mqtt = from.mqtt;
  MqttUpstreamOptions out;
  out.name = from.name;
  for (const settings::Address& a : from.addresses) {
    const auto url = settings::parse_server_url(a.address, {"mqtt", "mqtts", "ws", "wss"});
    if (!url) return fail(port::net_errors::bad_address, a.address + ": " + url.error());
    PH_ASSIGN(port::Endpoint endpoint, port::parse_endpoint(url->address));
    out.brokers.push_back({settings::without_query(a.address), std::move(endpoint), url->tls(),
                           url->websocket() ? url->path : std::string()});
  }
  out.server_name = from.server_name;
  out.connect_timeout = from.connect_timeout;
  out.window_bytes = from.window_max.value;
  out.client.version = mqtt.version == settings::MqttVersion::v5 ? mqtt::Version::v5 : mqtt::Version::v311;
  out.client.bridge_flag = mqtt.bridge_flag.value_or(false);
  out.client.client_id = mqtt.client_id;
  out.client.keep_alive = mqtt.keep_alive;
  if (mqtt.session_expiry) out.client.session_expiry = static_cast<uint32_t>(*mqtt.session_expiry / 1s);
  out.client.response_timeout = from.request_timeout;
  out.client.subscriptions = widest_filters(mqtt.subscriptions);
  out.client.clean_session = mqtt.clean_session;
  if (mqtt.state_remote) out.client.state_topic = fill_node(mqtt.state_topic, node.site, node.name);
  out.client.in_flight_max = mqtt.inflight_max;
  if (mqtt.packet_max) out.client.send_packet_max = mqtt.packet_max->value;
  out.client.retain = mqtt.retain;
  out.proxy = proxy_of(from);
  for (const settings::Route& route : settings.routes)
    for (const settings::Target& target : route.to) {
      if (target.kind != settings::Target::Kind::upstream || target.text != from.name) continue;
      MessageOptions& messages = out.messages[route.name];
      messages.topic = fill_node(target.topic.empty() ? "{topic}" : target.topic, node.site, node.name);
      messages.strip = target.strip;
      messages.site = node.site;
      messages.broker = broker;
      messages.qos_max = static_cast<uint8_t>(target.qos_max.value_or(2));
      if (mqtt.qos) messages.qos = static_cast<uint8_t>(*mqtt.qos);
    }
  return out;
}

BridgeQueueOptions bridge_queue_options(const settings::Settings& settings, const settings::Upstream& from,
                                        const NodeId& broker) {
  const settings::Node& node = settings.node;
  BridgeQueueOptions out;
  out.name = from.name;
  out.broker = broker;
  out.site = node.site;
  for (const settings::UpstreamSubscription& s : from.mqtt.subscriptions)
    out.topics.push_back({s.filter, fill_node(s.topic, node.site, node.name), s.strip});
  return out;
}

Result<> add_retained_copies(const OutputContext& context, const NodeId& broker, MqttUpstreamOptions& to) {
  const std::vector<settings::Route>& routes = context.settings.routes;
  for (size_t i = 0; context.retained && to.client.retain && i < routes.size(); ++i) {
    const auto messages = to.messages.find(routes[i].name);
    if (messages == to.messages.end() || routes[i].topics.empty()) continue;
    messages->second.copies =
        std::make_shared<RetainedCopies>(RetainedCopies::Route{routes[i].name, to.name, routes[i].topics, broker,
                                                               std::bind_front(&Tap::block_of, context.tap, i)},
                                         *context.retained, context.loop, context.committer);
    PH_TRY(messages->second.copies->load(context.store));
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<UpstreamOutput>> open_bridge_output(const OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  const NodeId broker = broker_id(context.self, from.name);
  PH_ASSIGN(MqttUpstreamOptions options, mqtt_upstream_options(context.settings, from, broker));
  options.tls = context.tls;
  for (auto& [route, messages] : options.messages) {
    messages.envelope = context.envelopes();
    messages.clock = context.clock;
    messages.here = context.here();
  }
  PH_TRY(add_retained_copies(context, broker, options));
  options.login = [login = from.login, read = context.read_secret]() -> Result<bridge::Login> {
    bridge::Login out;
    if (!login.username.empty()) out.username = login.username;
    if (!login.password.text.empty()) out.password = login.password.text;
    if (!login.password.file.empty()) {
      PH_ASSIGN(out.password, read(login.password.file));
    }
    return out;
  };
  if (from.rate.bounded())
    options.rate = [schedule = from.rate](WallTime now) {
      return bridge::Rate{schedule.hours.empty() ? schedule.otherwise : schedule.at(local_minute(now)),
                          schedule.in_messages};
    };
  if (context.broker && !from.mqtt.state_topic.empty())
    options.on_state = [&sink = *context.broker, topic = fill_node(from.mqtt.state_topic, context.settings.node.site,
                                                                   context.settings.node.name)](bool connected) {
      sink.publish({.topic = topic, .payload = Slice(std::string(connected ? "1" : "0")), .qos = 1, .retain = true},
                   [](const Result<>&) {});
    };
  std::unique_ptr<BridgeQueue> queue;
  if (context.received.log && context.broker) {
    BridgeQueueOptions received = bridge_queue_options(context.settings, from, broker);
    received.clock = context.clock;
    received.stamp_of = [routes = options.messages](const std::string& topic) {
      RetainedStamp out;
      for (const auto& [route, messages] : routes)
        if (messages.copies) out = std::max(out, messages.copies->note_received(topic));
      return out;
    };
    received.room = context.received.room;
    received.waiting_bytes = context.received.waiting_bytes;
    queue = std::make_unique<BridgeQueue>(std::move(received), *context.received.log, context.loop, context.store,
                                          context.committer);
  }
  auto upstream = std::make_unique<MqttUpstream>(std::move(options), context.loop, context.network, context.store,
                                                 context.committer, context.crypto, context.sources, std::move(queue));
  PH_TRY(upstream->load());
  return upstream;
}

}  // namespace ph::relay
