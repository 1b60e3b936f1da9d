// NodeIndexes: the filters and retained messages of a node, which exist once for any number of workers. Owned by the
// Broker, and used by the workers and the hub. See docs/routes.md. Threads: any.
#pragma once

#include <functional>

#include "base/ids.h"
#include "base/release_features.h"
#include "service/broker/retained.h"
#include "service/broker/routed_wills.h"
#include "service/broker/start_backlog.h"
#include "service/broker/subscription_history.h"
#include "service/broker/worker_filters.h"

namespace ph::broker {

/// The worker that writes retained messages to the journal. The batches of several writers could reach the disk in
/// another order than their values reached the index.
inline constexpr uint32_t kRetainedWriter = 0;

struct NodeIndexes {
  static constexpr size_t kSysMessagesMax = 10'000;  // of the broker itself and the states of bridges
  static constexpr size_t kSysBytesMax = 4UL * 1024 * 1024;

  explicit NodeIndexes(size_t workers) : filters(workers) {}

  /// Returns true if the node may use this feature.
  bool has(ReleaseFeature feature) const { return level_has(data_level, feature); }
  /// Returns true if retained messages get stamps, and their deletions are remembered.
  bool stamps() const { return has_any_link; }
  /// Call before the loops run.
  void begin_run(const NodeId& node, uint64_t random) {
    origin = link::origin_of_run(link::retained_origin(node.bytes()), random);
    retained.history().begin_run(origin);
  }

  std::atomic<bool> has_any_link{false};             // the node has a link or a bridge
  uint64_t origin = 0;                               // of the stamps of this run
  std::atomic<DataLevel> data_level{kCurrentLevel};  // of the node

  WorkerFilters filters;                  // empty with one worker
  std::atomic<bool> change_noted{false};  // BrokerOptions::on_filters was called after the filters were last read

  // See docs/after_a_start.md.
  std::atomic<bool> has_links{false};  // messages from links can reach this broker
  SubscriptionHistory history;
  StartBacklog backlog;
  std::function<void()> wake_writer;  // call after a change of these two; is set before the loops run

  RoutedWills wills{*this};

  session::Counters retained_counters, sys_counters;
  RetainedStore retained{0, 0, retained_counters};  // RetainedMessages sets the limits
  RetainedStore sys{kSysMessagesMax, kSysBytesMax, sys_counters, /*shows_messages=*/false};
  std::atomic<uint64_t> retained_version{0};  // the last one, without a cluster
};

}  // namespace ph::broker
