// Sends stored events to a target again.
//
//   POST /api/v5/events/{category}/replay?to=&route=&after=&since=&until=
//
// The events become new ones of this node (replay_blocks.h) in the retry log of the route and target, so no receiver
// takes them for duplicates, and no other target gets them. They pass the filters of that route. The response has a
// JSON line for each batch that is on disk there: {"position", "events", "filtered"} with the sums so far, "notes", and
// the fields of add_losses(); or {"error"}. A replay ends when its client leaves.
//
// Store key c/replayed/<name of the log>: varint, the replayed events in this log since it was made.
#pragma once

#include <functional>
#include <string>

#include "core/intake/block_gate.h"
#include "service/consumers/streams.h"
#include "store/spool/segment_log.h"

namespace ph::consumers {

/// A replay waits while so many bytes wait for its target, so that it cannot fill the disk.
inline constexpr uint64_t kReplayBacklogMax = 64UL * 1024 * 1024;

struct ReplayTarget {
  std::string category;
  std::string route;  // empty: the route of the category if it has the target, or else the first one that has
  std::string target;
};

/// Valid until the loop continues.
struct ReplayQueue {
  spool::SegmentLog* log = nullptr;   // null while it has no room
  intake::BlockGate* gate = nullptr;  // of its route; null: it has no filters
};

struct ReplayQueues {
  commit::Committer& committer;
  /// Errors: consumer.*.
  std::function<Result<ReplayQueue>(const ReplayTarget& target)> queue_of;
};

/// Returns the number of replayed events in a retry log. Errors: of the store.
Result<uint64_t> events_replayed(port::KeyedStore& store, const spool::SegmentLog& log);

/// `context` and `streams` must outlive the router's requests.
void add_replay_route(http::Router& router, const Context& context, Streams& streams, const ReplayQueues& queues);

}  // namespace ph::consumers
