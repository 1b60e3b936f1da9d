// Keys of [[upstream]] with protocol = "mqtt": a bridge to an MQTT broker.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "core/settings/units.h"

namespace ph::settings {

enum class MqttVersion : uint8_t { v5, v311 };

/// [[upstream.subscribe]]: messages that the broker sends to this node.
struct UpstreamSubscription {
  std::string filter;
  uint32_t qos = 1;
  std::string topic = "{topic}";  // template of the topic on this node
  std::string strip;
  bool operator==(const UpstreamSubscription&) const = default;
};

struct MqttUpstream {
  MqttVersion version = MqttVersion::v5;
  std::string client_id;  // never empty after parse() if the protocol is mqtt
  Duration keep_alive = std::chrono::seconds(60);
  std::optional<Duration> session_expiry;  // nullopt: as long as the broker permits
  std::optional<uint32_t> qos;
  std::optional<bool> bridge_flag;  // always set after parse() if the protocol is mqtt
  std::optional<uint32_t> inflight_max;
  std::optional<Bytes> packet_max;
  bool clean_session = false;
  bool retain = true;
  std::string alpn;
  std::string state_topic;
  bool state_remote = true;
  std::vector<UpstreamSubscription> subscriptions;
  bool operator==(const MqttUpstream&) const = default;
};

}  // namespace ph::settings
