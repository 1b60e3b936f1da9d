// Failover: decides when this node takes the shard of another one, and removes the rows of shards that no node has.
//
// Safety does not depend on these decisions: any node of the in-sync set may take a shard at any time. They only avoid
// needless failovers, each of which disconnects the clients with durable sessions.
#pragma once

#include "service/replica/copies.h"

namespace ph::replica {

class Failover {
 public:
  Failover(Context& context, const Copies& copies);

  /// Call regularly.
  void step();
  /// Asks the other nodes to wait longer for this one.
  void announce_restart();

 private:
  void step_without_host(const Listed& row);
  bool due(const Listed& row, const port::Peers::Node& host) const;
  void ask_cores(const Listed& row);
  void take(const Listed& row);

  Context& context_;
  const Copies& copies_;
  std::map<std::string, Instant> restarts_;  // by node: time of its announcement
  std::map<std::string, Instant> last_up_;   // by member
  std::map<std::string, Instant> removed_;   // by key of a row: since when its node is no member
  Instant last_isolated_{};                  // when this node last reached too few cores for a vote
  size_t open_votes_ = 0;
  size_t next_ = 0;  // rows take turns
};

}  // namespace ph::replica
