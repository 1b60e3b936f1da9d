// Faults: the faults of a run of ClusterSim, each with its nodes and its interval. A fault is in effect from its
// beginning until its own end plus a recovery time. Faults of a node's replicas and of its quorum become faults of that
// node in derive(), so a check asks only for the nodes that take part in an action.
#pragma once

#include <string>
#include <vector>

#include "sim/client_history.h"

namespace ph::sim {

using Nodes = uint32_t;  // one bit for each of n0, n1, ...
inline constexpr Nodes kAllNodes = ~Nodes{0};

inline Nodes node_of(const std::string& host) {
  return Nodes{1} << (host[1] - '0');
}

struct Interval {
  Instant from{};
  Instant until = kNever;

  bool overlaps(const Interval& other) const { return from <= other.until && until >= other.from; }
};

class Faults {
 public:
  using Kinds = uint32_t;
  static constexpr Kinds kProcess = 1 << 0;  // the process stops or is dead
  static constexpr Kinds kFreeze = 1 << 1;
  static constexpr Kinds kDisk = 1 << 2;
  static constexpr Kinds kCut = 1 << 3;
  static constexpr Kinds kConnection = 1 << 4;  // one connection between two nodes is reset or stalled
  static constexpr Kinds kTables = 1 << 5;      // etcd loses calls
  static constexpr Kinds kFailover = 1 << 6;    // until the node has a new shard
  static constexpr Kinds kStandIn = 1 << 7;     // the node runs the shard of another one
  // From derive():
  static constexpr Kinds kReplica = 1 << 8;  // a replica of the node does not answer
  static constexpr Kinds kQuorum = 1 << 9;   // the node cannot replace a replica or begin a term
  static constexpr Kinds kStart = 1 << 10;   // after a start or a failover, the node waits for its peers

  static constexpr Kinds kCrash = kProcess | kFailover;  // changes that are not durable are lost
  static constexpr Kinds kSilence = kProcess | kFreeze | kCut | kConnection | kFailover;
  static constexpr Kinds kAny = ~(kTables | kStandIn);

  /// `source` distinguishes faults of one kind at the same nodes, such as the two directions of a cut.
  void begin(Kinds kind, Nodes nodes, Instant now, const std::string& source = {});
  /// Ends the open faults of these kinds among the nodes; if `source` is not empty, only those from it.
  void end(Kinds kinds, Nodes nodes, Instant now, const std::string& source = {});
  /// Adds a fault whose end is known.
  void add(Kinds kind, Nodes nodes, Interval time);
  void set_replicas(Nodes node, Nodes replicas, Instant now);
  /// Ends all recovery times, because the cluster is at rest.
  void recovered(Instant now);

  struct Replication {
    Nodes nodes = 0;
    Nodes cores = 0;
    Nodes required = 0;  // these nodes acknowledge nothing without all their replicas
    int replicas = 0;
  };
  /// Adds the faults that follow from the others. Call once, after the last recovered().
  void derive(const Replication& cluster);

  bool empty() const { return list_.empty(); }
  /// Returns the number of faults that are in effect in the interval, and have no node outside of `nodes`.
  int count(Kinds kinds, Nodes nodes, Interval time) const;
  bool any(Kinds kinds, Nodes nodes, Interval time) const { return count(kinds, nodes, time) > 0; }
  /// Does the same without the recovery times.
  bool struck(Kinds kinds, Nodes nodes, Interval time) const;
  /// Returns the first time from `time` on at which no fault among the nodes is in effect.
  Instant calm(Nodes nodes, Instant time, Kinds kinds = kAny) const;
  /// Returns the intervals of the faults of these kinds among the nodes, without the recovery times.
  std::vector<Interval> intervals(Kinds kinds, Nodes nodes) const;

 private:
  struct Fault {
    Kinds kind = 0;
    Nodes nodes = 0;
    Interval time;  // with the recovery
    Instant ended = kNever;
    std::string source;

    bool is(Kinds kinds, Nodes among) const { return (kind & kinds) != 0 && (nodes & ~among) == 0; }
  };
  struct Replica {
    Nodes of = 0;
    Nodes on = 0;
    Interval time;
  };

  bool has_tables(const Replication& cluster, Nodes node, Instant time) const;
  bool can_replace_replica(const Replication& cluster, Nodes node, Instant time) const;
  template <class Predicate>
  std::vector<Interval> times_when(const Predicate& holds) const;
  void derive_for_replicas(const Replication& cluster, Nodes node, std::vector<Fault>& derived) const;

  std::vector<Fault> list_;
  std::vector<Replica> replicas_;
};

}  // namespace ph::sim
