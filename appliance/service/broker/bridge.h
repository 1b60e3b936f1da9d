// Bridges: clients that connect another broker to this one. Mosquitto, FlashMQ and NanoMQ publish the state of their
// bridge as a retained message at $SYS/broker/connection/<client id>/state: 1 while it is connected, and 0 by its will.
// A bridge may publish its own state; all other topics below $SYS/ belong to the broker.
#pragma once

#include <string>

#include "core/security/acl.h"

namespace ph::broker {

inline constexpr ByteView kBridgeStatePrefix = "$SYS/broker/connection/";

inline std::string bridge_state_topic(ByteView client_id) {
  return std::string(kBridgeStatePrefix).append(client_id).append("/state");
}

/// Allows a bridge to publish its state. Rules of the configuration precede it, the default rules follow it.
inline security::Rule bridge_state_rule(std::string topic) {
  security::Rule out;
  out.action = security::Action::publish;
  out.topics.push_back({std::move(topic), true, false});
  return out;
}

}  // namespace ph::broker
