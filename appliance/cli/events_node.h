// The EventStore of a running node or its cluster, over the API (service/consumers/read_api.h).
#pragma once

#include <memory>

#include "cli/events_read.h"

namespace ph::cli {

Result<std::unique_ptr<EventStore>> open_node_store(const EventsReadOptions& options);
/// Sends stored events to a target of the node again. Returns the exit code.
int replay_at_node(const EventsReadOptions& options, const std::string& target, const std::string& route);

}  // namespace ph::cli
