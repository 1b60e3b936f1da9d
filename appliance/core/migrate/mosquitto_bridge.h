// Converts a bridge of Mosquitto: an upstream with its subscriptions, and a route for each pair of prefixes.
//
//   topic PATTERN [out|in|both [QOS [LOCAL [REMOTE]]]]
// Outgoing messages with the topic LOCAL + PATTERN get the topic REMOTE + PATTERN, incoming ones the reverse. `""` is
// an empty text.
#pragma once

#include "core/migrate/mosquitto_config.h"
#include "core/migrate/toml_output.h"

namespace ph::migrate {

/// Returns the reasons for which the bridge is written as a comment.
std::vector<std::string> write_bridge(const MosquittoBridge& bridge, TomlOutput& to);

}  // namespace ph::migrate
