// NodeIndexes: the filters and retained messages of a node, which exist once for any number of workers. Owned by the
// Broker, and used by the workers and the hub. See docs/routes.md. Threads: any.
#pragma once

#include "service/broker/retained.h"
#include "service/broker/worker_filters.h"

namespace ph::broker {

/// The worker that writes retained messages to the journal. The batches of several writers could reach the disk in
/// another order than their values reached the index.
inline constexpr uint32_t kRetainedWriter = 0;

struct NodeIndexes {
  static constexpr size_t kSysMessagesMax = 10'000;  // of the broker itself and the states of bridges
  static constexpr size_t kSysBytesMax = 4UL * 1024 * 1024;

  explicit NodeIndexes(size_t workers) : filters(workers) {}

  WorkerFilters filters;                  // empty with one worker
  std::atomic<bool> change_noted{false};  // BrokerOptions::on_filters was called after the filters were last read

  session::Counters retained_counters, sys_counters;
  RetainedStore retained{0, 0, retained_counters};  // RetainedMessages sets the limits
  RetainedStore sys{kSysMessagesMax, kSysBytesMax, sys_counters, /*shows_messages=*/false};
  std::atomic<uint64_t> retained_version{0};  // the last one, without a cluster
};

}  // namespace ph::broker
