// `posthouse events read` and `confirm`: print the stored events of a category, or pass them to a command in batches.
#pragma once

#include <string>

#include "cli/events_client.h"

namespace ph::cli {

struct EventsReadOptions : EventsOptions {
  std::string consumer, after, since, until;
  std::string format;   // "lines" or "batches"; empty: batches for a named consumer
  std::string command;  // for the shell; empty: the events are printed
  bool follow = false;
};

/// Both return the exit code.
int read_events(const EventsReadOptions& options);
int confirm_events(const EventsReadOptions& options, const std::string& position);

}  // namespace ph::cli
