// What the options of an agent say about one source file, category or route. Pure functions, for all parts of the
// agent.
#pragma once

#include <string>
#include <string_view>

#include "core/agent/source_name.h"
#include "service/agent/agent.h"
#include "service/agent/generation.h"

namespace ph::agent {

/// Returns the entry of a category; null: none matches.
const CategoryOptions* category_options(const AgentOptions& options, std::string_view category);

/// Returns true if other programs rotate and delete the file, and the agent only reads it.
inline bool is_tailed(const AgentOptions& options, const Generation& g) {
  return in_tree(g.directory) || (g.settings.options ? g.settings.options->tail : options.tails());
}

/// Returns the absolute path of an entry.
std::string source_path(const AgentOptions& options, std::string_view directory, std::string_view name);
inline std::string source_path(const AgentOptions& options, const Generation& g) {
  return source_path(options, g.directory, g.name);
}

/// Returns the name of a route in the keys of its counters.
inline std::string counted_route(const AgentOptions& options, const std::string& route) {
  return route + options.run.part.suffix;
}

}  // namespace ph::agent
