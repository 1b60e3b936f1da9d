// StandIn: runs the shard of a failed node on the replica of its journal, until the shard is drained. It is a broker
// without listeners that starts as the failed node would after a crash (service/replica/docs/README.md). Journal,
// worker and shard all use the hub's loop.
#pragma once

#include "service/cluster/hub.h"
#include "service/cluster/shard.h"

namespace ph::cluster {

class StandIn {
 public:
  /// `own`: the context of the node's own shard. Errors: broker.state_newer, and those of the store.
  static Result<std::unique_ptr<StandIn>> open(StandInSetup setup, const Context& own, broker::WorkerPlace place,
                                               port::Loop& event_loop, Hosts& hosts,
                                               const std::vector<ShardPlace>& places);
  ~StandIn();

  Shard& shard() { return *shard_; }
  /// Adds the drops and fence timeouts since the last call to the counters of the node.
  void add_drops(HubCounters& to);

 private:
  class ScopedLoop;

  std::shared_ptr<ScopedLoop> loop_;
  std::shared_ptr<port::KeyedStore> store_;
  std::unique_ptr<broker::Journal> journal_;
  std::unique_ptr<broker::Broker> broker_;
  std::unique_ptr<Shard> shard_;
  HubCounters added_;
};

}  // namespace ph::cluster
