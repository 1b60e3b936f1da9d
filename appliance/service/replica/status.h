// The state of replication on one node, for operators.
#pragma once

#include <string>
#include <vector>

#include "base/metrics.h"

namespace ph::replica {

struct Counters {
  uint64_t replicas_wanted = 0;
  uint64_t replicas_missing = 0;
  uint64_t replica_waiting = 0;
  uint64_t replica_sent_bytes = 0;
  uint64_t replica_copies_begun = 0;
  uint64_t replica_copies_held = 0;
  uint64_t stand_ins = 0;
  uint64_t failovers = 0;
  uint64_t shards_discarded = 0;
  uint64_t shards_abandoned = 0;
  uint64_t disks_restored = 0;

  using Self = Counters;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(replicas_wanted,
                {"cluster_replicas_configured", "Replicas that the sessions of this node should have."}),
      PH_METRIC(replicas_missing, {"cluster_replicas_missing", "Replicas that are not in sync."}),
      PH_METRIC(replica_waiting, {"cluster_replica_waiting_batches", "Batches on disk that wait for a replica."}),
      PH_METRIC(replica_sent_bytes, {"cluster_replica_sent_bytes_total", "Bytes sent to replicas."}),
      PH_METRIC(replica_copies_begun,
                {"cluster_replica_copies_total", "Complete copies of a journal that have begun."}),
      PH_METRIC(replica_copies_held, {"cluster_replicas_held", "Journals of other nodes on this node."}),
      PH_METRIC(stand_ins, {"cluster_stand_ins", "Shards of failed nodes that this node has not drained yet."}),
      PH_METRIC(failovers, {"cluster_failovers_total", "Shards of failed nodes that this node has started."}),
      PH_METRIC(shards_discarded,
                {"cluster_shards_discarded_total", "Times that this node rejoined after its failover."}),
      PH_METRIC(shards_abandoned,
                {"cluster_shards_abandoned_total", "Shards without a replica whose host is no member any more."}),
      PH_METRIC(disks_restored, {"cluster_journals_outdated_total",
                                 "Journals that this disk had in an older state than it had written."}),
  };
};
static_assert(all_declared<Counters>());

struct Status {
  std::string shard;
  std::vector<std::string> replicas;  // that are in sync and answer
  std::string trouble;                // reason for missing replicas
  Counters counters;
  std::string journal_fault;   // empty: the node can write its journal
  std::string start_obstacle;  // why replicas delay the readiness of this starting node; empty: they do not
};

}  // namespace ph::replica
