// `posthouse events read` and `confirm`: print the stored events of a category, or pass them to a command in batches.
#pragma once

#include <string>

#include "cli/events_client.h"
#include "cli/events_store.h"

namespace ph::cli {

struct EventsReadOptions : EventsOptions {
  std::string consumer, after, since, until;
  std::string event_since, event_until, origin, topic, match;
  std::string format;            // "lines" or "batches"; empty: batches for a named consumer
  std::string command;           // for the shell; empty: the events are printed
  std::string bucket;            // name of an S3 upstream; empty: the events of a node
  std::string lease;             // empty: a random id, which is released at the end
  Duration lease_time{};         // 0: the default
  Duration lease_wait = 15s;     // outlasts the default lease of a dead run
  bool waits_for_lease = false;  // --wait is given
  bool follow = false;
  bool cluster = false;
  bool fail_on_gap = false;
  bool context = false;

  bool needs_context() const { return context || !(event_since + event_until + origin + topic + match).empty(); }
};

/// Prints a warning for the events that batches lack.
class LossReport {
 public:
  void add(const EventBatch& batch);
  int exit_code() const;

 private:
  uint64_t missed_bytes_ = 0;
  std::vector<std::string> absent_;
  bool incomplete_ = false;
};

using BatchHandler = std::function<Result<>(const EventBatch& batch)>;

// These functions return the exit code.

/// `store` may be null.
int report_store_error(const EventsReadOptions& options, const EventStore* store, const Error& error);
/// Reads the range of the options, with the lease of a named consumer. An error of `handle` ends the process.
int for_each_batch(const EventsReadOptions& options, EventStore& store, const BatchHandler& handle);
int release_lease(const EventsReadOptions& options);
int read_events(const EventsReadOptions& options);
int confirm_events(const EventsReadOptions& options, const std::string& position);

}  // namespace ph::cli
