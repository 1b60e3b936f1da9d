#include "core/settings/mqtt_upstream.h"

#include <algorithm>

#include "codec/mqtt/text.h"
#include "core/security/acl.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/mqtt_upstream_keys.h"
#include "core/settings/settings.h"
#include "core/settings/topic_template.h"

namespace ph::settings {
namespace {

/// Returns the filters of all topics that this node publishes at the broker.
std::vector<std::string> published_filters(const Settings& settings, const Upstream& upstream) {
  std::vector<std::string> out;
  for (const Route& route : settings.routes)
    for (const Target& target : route.to) {
      if (target.kind != Target::Kind::upstream || target.text != upstream.name) continue;
      const std::string text = target.topic.empty() ? "{topic}" : target.topic;
      for (const std::string& filter : route.topics) out.push_back(filter_of_template(text, target.strip, filter));
      // The {topic} of a line is its category.
      if (route.topics.empty() || !route.categories.empty()) out.push_back(filter_of_template(text, {}, "+"));
    }
  return out;
}

void check_subscription(const UpstreamSubscription& s, const At& at, Diagnostics& out) {
  if (!mqtt::utf8_valid(s.filter) || !mqtt::filter_valid(s.filter) || s.filter.size() > UINT16_MAX)
    out.error(at.place("filter"), in_quotes(s.filter.substr(0, 80)) + " is not an MQTT topic filter",
              "+ and # fill a whole level, # is the last");
  check_topic_template(s.topic, at.place("topic"), out);
}

void check_alpn(const Upstream& upstream, const At& at, Diagnostics& out) {
  const MqttUpstream& m = upstream.mqtt;
  if (m.alpn.size() > UINT8_MAX || !std::ranges::all_of(m.alpn, [](char c) { return c > ' ' && c < 0x7F; }))
    out.error(at.place("alpn"), "`alpn` is a name of at most 255 printable ASCII characters");
  else if (!m.alpn.empty() && !upstream.tls.value_or(false))
    out.error(at.place("alpn"), "`alpn` needs an address with TLS");
}

}  // namespace

void check_state_topic(const Upstream& upstream, const At& at, Diagnostics& out) {
  constexpr size_t kOfLinkMax = 256;  // with its names filled in, it fits into the request that announces it
  const std::string& text = upstream.mqtt.state_topic;
  if (text.empty()) return;
  if (text.contains("{topic}") || text.contains("{category}") || text.contains("{origin}"))
    out.error(at.place("state_topic"), "`state_topic` can contain only {site} and {node}");
  else if (upstream.protocol == Protocol::link && text.size() > kOfLinkMax)
    out.error(at.place("state_topic"), "`state_topic` of a link has at most " + std::to_string(kOfLinkMax) + " bytes");
  else
    check_topic_template(text, at.place("state_topic"), out, TemplateUse::foreign);
}

std::vector<Key<MqttUpstream>> mqtt_upstream_keys() {
  return {
      choice<MqttUpstream, MqttVersion, MqttVersion>("mqtt_version", &MqttUpstream::version,
                                                     {{"5", MqttVersion::v5}, {"3.1.1", MqttVersion::v311}},
                                                     "With protocol = \"mqtt\": version of the protocol."),
      text("client_id", &MqttUpstream::client_id,
           "With protocol = \"mqtt\": client id at the broker, where no other client may use it. Default: "
           "\"<node.name>-<name>\".")
          .like("\"gw-17-hq\""),
      duration("keep_alive", &MqttUpstream::keep_alive, 1s, std::chrono::seconds(65'535),
               "With protocol = \"mqtt\": interval of packets on an idle connection."),
      duration(
          "session_expiry", &MqttUpstream::session_expiry, std::chrono::minutes(1), 365 * kDay,
          "With protocol = \"mqtt\": time for which the broker keeps the session, with messages for this node, after "
          "the connection is lost. Brokers of version 3.1.1 decide this themselves. Default: as long as the broker "
          "permits.")
          .like("\"7d\""),
      integer("qos", &MqttUpstream::qos, 1, 2,
              "With protocol = \"mqtt\": QoS of published messages. 1: at least once. 2: exactly once, as long as the "
              "broker keeps the session. Default: the QoS of each message, but at least 1.")
          .like("2"),
      flag("bridge_flag", &MqttUpstream::bridge_flag,
           "With mqtt_version = \"3.1.1\": connect as a bridge, so that Mosquitto and posthouse keep the retain flag "
           "and do not return the "
           "node's own messages. The node connects without the flag if the broker refuses it. Default: true with "
           "[[upstream.subscribe]] or state_topic.")
          .like("true"),
      integer(
          "inflight_max", &MqttUpstream::inflight_max, 1, 1000,
          "With protocol = \"mqtt\": messages without an acknowledgement. A broker may drop those above its own limit. "
          "Default with version 5: the limit that the broker announces. With 3.1.1: 16 with QoS 1, and one with QoS 2.")
          .like("20"),
      size("packet_max", &MqttUpstream::packet_max, Bytes{64}, 256_MiB,
           "With protocol = \"mqtt\": longer messages become dead letters without an attempt. Default: the limit that "
           "the broker announces.")
          .like("\"128KiB\""),
      flag("clean_session", &MqttUpstream::clean_session,
           "With protocol = \"mqtt\": begin a new session with each connection. The broker then keeps no messages for "
           "this node "
           "during an outage, and messages with QoS 2 can arrive twice."),
      flag("retain", &MqttUpstream::retain,
           "With protocol = \"mqtt\": false removes the retain flag from published messages."),
      text("alpn", &MqttUpstream::alpn,
           "With protocol = \"mqtt\": name of the protocol in the TLS handshake, which AWS IoT needs on port 443.")
          .like("\"x-amzn-mqtt-ca\""),
      text("state_topic", &MqttUpstream::state_topic,
           "Topic of a retained message at both ends of a link or bridge: \"1\" while it is connected, "
           "otherwise \"0\". It may contain {site} and {node}. A link also has a state below $SYS/broker/connection/.")
          .like("\"gateways/{node}/state\""),
      flag("state_remote", &MqttUpstream::state_remote,
           "With state_topic: false publishes the state only on this node."),
  };
}

const Table<UpstreamSubscription>& upstream_subscribe_table() {
  static const Table<UpstreamSubscription> table(
      "upstream.subscribe", true,
      "Messages of the remote broker that this node publishes to its own clients; with protocol = \"mqtt\" also to its "
      "routes. A link needs a grant in receiver.peer.commands. They are acknowledged when they are on disk here.",
      {
          text("filter", &UpstreamSubscription::filter,
               "Topic filter at the broker. On a link, it and `strip` may contain {node} and {site}.")
              .needed()
              .like("\"commands/#\""),
          integer("qos", &UpstreamSubscription::qos, 0, 2, "Maximum QoS of the messages. On a link, the default is 2."),
          text("topic", &UpstreamSubscription::topic, "Topic template on this node, as in route.to."),
          text("strip", &UpstreamSubscription::strip, "Text to remove from the beginning of the broker's topic.")
              .like("\"commands/\""),
      });
  return table;
}

void check_mqtt_upstream(const Settings& settings, Upstream& upstream, const At& at, Diagnostics& out) {
  MqttUpstream& m = upstream.mqtt;
  if (m.client_id.empty()) m.client_id = settings.node.name + "-" + upstream.name;
  if (m.client_id.size() > limits::kClientIdMax || !mqtt::utf8_valid(m.client_id))
    out.error(at.place("client_id"), "`client_id` is not a text of at most " + std::to_string(limits::kClientIdMax) +
                                         " bytes without control characters");
  const bool v5 = m.version == MqttVersion::v5;
  if (!v5 && !upstream.login.password.empty() && upstream.login.username.empty())
    out.error(at.place("password"), "`password` needs `username` in version 3.1.1 of MQTT");
  if (v5 && at.has("bridge_flag"))
    out.error(at.place("bridge_flag"), "`bridge_flag` is for `mqtt_version = \"3.1.1\"`", "version 5 needs none");
  const std::vector<std::string> published = published_filters(settings, upstream);
  check_alpn(upstream, at, out);
  check_state_topic(upstream, at, out);
  for (size_t i = 0; i < m.subscriptions.size(); ++i) {
    const UpstreamSubscription& s = m.subscriptions[i];
    const ByteView filter = security::subject_of(s.filter);
    const At row = at.row("subscribe", i);
    check_subscription(s, row, out);
    for (size_t j = 0; j < i; ++j) {
      const std::string& other = m.subscriptions[j].filter;
      const bool nested = security::covers(other, s.filter) || security::covers(s.filter, other);
      if (!nested && security::intersects(security::subject_of(other), filter))
        out.warning(row.place("filter"), in_quotes(s.filter) + " overlaps with the filter " + in_quotes(other),
                    "a broker may send a message once for each of them");
    }
    const auto echo = std::ranges::find_if(published, [&](const auto& p) { return security::intersects(p, filter); });
    if (echo != published.end() && !v5 && !m.bridge_flag.value_or(true))
      out.warning(row.place("filter"),
                  in_quotes(s.filter) + " matches topics that this node publishes there (" + in_quotes(*echo) + ")",
                  "without `bridge_flag` the broker returns each of these messages once");
  }
  if (!m.bridge_flag) m.bridge_flag = !v5 && (!m.subscriptions.empty() || !m.state_topic.empty());
}

}  // namespace ph::settings
