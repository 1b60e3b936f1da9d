// Opens a bridge to an MQTT broker with the options that the settings define.
#pragma once

#include <memory>
#include <string>

#include "service/events/output_context.h"

namespace ph::relay {

/// Returns the name of the log, and of the route, of messages that an upstream received.
inline std::string received_name(const std::string& upstream) {
  return upstream + "~in";
}

Result<std::unique_ptr<UpstreamOutput>> open_bridge_output(const OutputContext& context);

}  // namespace ph::relay
