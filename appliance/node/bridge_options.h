// Options of bridges to MQTT brokers, as the settings define them.
#pragma once

#include <string>

#include "core/settings/settings.h"
#include "service/bridge/bridge_queue.h"
#include "service/bridge/mqtt_upstream.h"

namespace ph::node {

/// Returns the name of the log, and of the route, of messages that an upstream received.
inline std::string received_name(const std::string& upstream) {
  return upstream + "~in";
}

/// Returns the options without `tls` and `login`, which the caller sets. `broker`: relay::broker_id().
Result<relay::MqttUpstreamOptions> mqtt_upstream_options(const settings::Settings& settings,
                                                         const settings::Upstream& from, const NodeId& broker);
/// Returns the options without the functions, which the caller sets.
relay::BridgeQueueOptions bridge_queue_options(const settings::Settings& settings, const settings::Upstream& from,
                                               const NodeId& broker);

}  // namespace ph::node
