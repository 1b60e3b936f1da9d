// Replication: keeps copies of the node's journal on other cores, holds theirs, and takes over when they fail
// (docs/README.md).
//
// Life: load() before the journal's first batch, then Hub::open(), then start(). Threads: the event
// plane's loop.
#pragma once

#include "service/replica/failover.h"
#include "service/replica/journal_watch.h"
#include "service/replica/losses.h"
#include "service/replica/own_shard.h"
#include "service/replica/witness.h"

namespace ph::replica {

class Replication {
 public:
  Replication(Context context, broker::Journal& journal, NodeId id, const session::DiskPool& disk);
  ~Replication();

  /// Reads the stored state, and returns it for Hub::open(). Errors: broker.state_*, and those of the store.
  Result<cluster::ShardStart> load();
  void start(cluster::Hub& hub);
  /// Call before the broker stops.
  void announce_stop();

  void set_policy(Policy policy) { context_.policy = policy; }
  Status status() const;
  bool wants_replicas() const { return context_.peers && context_.replicas_wanted() > 0; }
  /// Returns whether no failover of this member is still to come.
  bool failed_over(const std::string& node) const;
  /// Returns the data that no other member could continue with. Errors: of the store.
  Result<members::Loss> loss_of(const std::string& node) const;

 private:
  class TakenShard;

  std::vector<cluster::ShardPlace> places() const;
  void step();
  void step_taken();
  void step_failover();
  void step_start();
  std::string missing_replica() const;

  Context context_;
  OwnShard own_;
  Copies copies_;
  Witness witness_{context_};
  JournalWatch journal_watch_{context_};
  std::optional<Failover> failover_;
  std::map<std::string, std::unique_ptr<TakenShard>> taken_;  // by name
  cluster::Hub* hub_ = nullptr;
  std::vector<cluster::ShardPlace> places_;  // as passed to the hub
  std::shared_ptr<void> watch_;
  std::unique_ptr<port::Timer> ticker_ = context_.loop.make_timer();
  std::optional<Instant> without_tables_since_ = context_.loop.now();  // nullopt: they have been current
  std::string start_obstacle_;                                         // see Status; once empty, it stays so
  std::optional<Instant> start_progress_at_;
  bool stopping_ = false;
};

}  // namespace ph::replica
