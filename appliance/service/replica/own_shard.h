// OwnShard: keeps the node's journal and its row in agreement. step() derives its action from the row and OwnRecord:
//
//   row                           action
//   none                          creates it, if the shard needs replicas
//   of this journal               runs the ReplicaSet
//   vacant, with a later epoch    discards the journal, because another node has the shard, and takes the epoch
//   vacant                        claims it, if the journal can be written
//   of another journal            leaves that shard to its replicas: this node has lost its disk
#pragma once

#include "service/cluster/hub.h"
#include "service/replica/replica_set.h"

namespace ph::replica {

class OwnShard {
 public:
  OwnShard(Context& context, broker::Journal& journal, NodeId id);

  /// Errors: broker.state_newer, broker.state_damaged, and those of the store.
  Result<> load();
  std::string name() const { return shard_name(context_.name, record_.epoch); }
  /// Returns whether no batch may complete before the tables have confirmed the shard.
  bool needs_confirmation() const;
  void step(cluster::Hub& hub);
  /// Discards the journal before the tables show the failover, which another node has seen.
  void on_failover(cluster::Hub& hub, uint64_t next_epoch);
  uint64_t epoch() const { return record_.epoch; }
  /// Sends the last progress to the witnesses.
  void announce_stop();
  void describe(Status& out) const;

 private:
  bool is_own(const Listed& row) const { return row.epoch == record_.epoch && row.node_id == id_.bytes(); }
  void run(cluster::Hub& hub, const Listed* row);
  void replace(cluster::Hub& hub, uint64_t epoch, bool discards);
  void store(OwnRecord fresh, port::Task done = [] {});

  Context& context_;
  broker::Journal& journal_;
  const NodeId id_;
  OwnRecord record_;
  ReplicatedLog log_{context_, context_.store, {}};
  std::optional<ReplicaSet> replicas_;
  std::optional<Instant> confirmed_;  // as passed to the hub
  bool joining_ = false;              // the node has not found its cluster since its start
  bool busy_ = false;                 // the record is about to change
};

}  // namespace ph::replica
