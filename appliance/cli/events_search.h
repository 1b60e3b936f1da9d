// `posthouse events search`: prints the selected events of several categories, with their context (docs/search.md).
#pragma once

#include <string>
#include <vector>

#include "cli/events_read.h"

namespace ph::cli {

/// `limit` is a number, or empty. Returns the exit code.
int search_events(const EventsReadOptions& options, const std::vector<std::string>& categories,
                  const std::string& limit);

}  // namespace ph::cli
