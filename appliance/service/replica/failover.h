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
  /// Ends this longer wait for a node, because a client needs one of its sessions.
  void hurry(const std::string& host);
  /// Asks the cores to take all shards of this node, whose own one has the epoch. Call regularly while the node cannot
  /// run them. `at_once`: the cause cannot be an outage of the whole cluster. `taken` gets the node's next epoch.
  void yield(uint64_t epoch, bool at_once, const std::function<void(uint64_t)>& taken);

 private:
  struct Restart {
    Instant announced;
    bool awaited = false;  // by a client
  };
  struct Yielded {
    Instant first;
    uint64_t term = 0;  // of the node's own row then. A node that begins a term has recovered.
    Instant last;
    bool at_once = false;
  };

  uint64_t own_term(const std::string& node) const;
  void on_yield(const std::string& from, ByteView bytes, port::Peers::Respond respond);
  bool yields(const Listed& row) const;
  void step_without_host(const Listed& row);
  bool due(const Listed& row, const port::Peers::Node& host) const;
  void ask_cores(const Listed& row);
  bool is_outdated(const Listed& row, uint64_t witnessed);
  void take(const Listed& row);

  Context& context_;
  const Copies& copies_;
  std::map<std::string, Restart> restarts_;  // by node
  std::map<std::string, Yielded> yielded_;   // by node
  Instant yield_at_{};                       // of this node's next request
  std::map<std::string, Instant> last_up_;   // by member
  std::map<std::string, Instant> removed_;   // by key of a row: since when its node is no member
  Instant last_isolated_{};                  // when this node last reached too few cores for a vote
  uint64_t outdated_term_ = 0;               // of the last row whose copy was outdated
  size_t open_votes_ = 0;
  size_t next_ = 0;  // rows take turns
};

}  // namespace ph::replica
