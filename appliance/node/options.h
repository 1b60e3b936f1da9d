// The options of the services, as the settings define them.
#pragma once

#include <vector>

#include "core/event_routes/route_table.h"
#include "core/settings/settings.h"
#include "node/ports.h"
#include "service/agent/agent.h"
#include "store/chunk/files_sink.h"

namespace ph::node {

std::vector<route::Rule> route_rules(const std::vector<settings::Route>& routes);

/// Returns the options without `route_of`, which the caller sets. Requires settings.agent. Errors: agent.bad_pattern.
Result<agent::AgentOptions> agent_options(const settings::Settings& settings, const Machine& machine);

/// Returns the options without `reserve`, which the caller sets. Requires settings.receiver.
chunk::FilesSinkOptions files_sink_options(const settings::Settings& settings, const Machine& machine);

}  // namespace ph::node
