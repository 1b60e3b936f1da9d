// The verbs of `posthouse events --bucket` that need more than an EventStore. Each returns the exit code.
#pragma once

#include <string>

#include "cli/events_read.h"

namespace ph::cli {

/// Adds --bucket, unless an SSH client runs this process: the credentials of the node would open all categories.
void add_bucket_option(CLI::App& verb, EventsReadOptions& options);

int print_bucket_consumers(const EventsReadOptions& options);
int forget_bucket_consumer(const EventsReadOptions& options);
/// `route` may be empty.
int replay_from_bucket(const EventsReadOptions& options, const std::string& target, const std::string& route);

}  // namespace ph::cli
