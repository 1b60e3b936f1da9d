// The EventStore of a running node or its cluster, over the API (service/consumers/read_api.h).
#pragma once

#include <boost/json/fwd.hpp>
#include <memory>

#include "cli/events_read.h"

namespace ph::cli {

Result<std::unique_ptr<EventStore>> open_node_store(const EventsReadOptions& options);
/// Sends stored events to a target of the node again. Returns the exit code.
int replay_at_node(const EventsReadOptions& options, const std::string& target, const std::string& route);

/// Returns `more`, and the parameters for the options that select events.
Parameters with_selection(const EventsReadOptions& options, Parameters more);
/// Reads the line before a batch, or a report of losses.
EventBatch batch_of_head(const boost::json::object& head);
/// Ends the process if the reader of the output has gone. Without events, no write would notice that.
void end_if_output_is_closed();

}  // namespace ph::cli
