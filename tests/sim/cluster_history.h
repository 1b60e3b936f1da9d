// ClusterHistory: the faults of a run of ClusterSim and the histories of its clients. check() compares them with the
// promises of the cluster. Each promise is checked without exception, unless a fault that permits one was in effect.
#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "sim/client_history.h"

namespace ph::sim {

struct ClusterHistory {
  /// A fault is in effect until the cluster is healed and at rest.
  struct Fault {
    std::string node;
    std::string other;  // for a fault of the network: the node at the other end
    bool crash = false;
    Instant from{};
    Instant until = kNever;
  };

  std::string absent_session = "auto";
  bool waits_for_peers = true;
  /// Only messages for memory sessions that never reconnect can be dropped, so the counters have to be exact.
  bool exact_counts = false;
  Duration clock_offset_max{};
  bool small_spools = false;       // messages for memory sessions can be dropped without a fault
  bool replicated = false;         // each node depends on others, so a fault anywhere can delay it
  std::set<std::string> replaced;  // nodes that have had a failover, which is like a crash for their clients
  std::vector<Fault> faults;
  std::vector<const ClientHistory*> clients;
  ClientHistory events;                                                // that several nodes publish
  std::map<std::pair<std::string, std::string>, uint64_t> dropped;     // by node and peer, since the node's last start
  uint64_t dropped_later = 0;                                          // by stand-ins, or after the end of a session
  uint64_t fence_timeouts = 0;                                         // the same, of all nodes
  std::map<std::string, std::map<std::string, std::string>> retained;  // tokens at the end, by node and topic

  /// Returns whether any fault was in effect in the interval.
  bool disturbed(Instant from, Instant to) const;
  /// Returns whether a fault of one of the nodes, or of the network between them, was in effect in the interval.
  bool disturbed(const std::string& a, const std::string& b, Instant from, Instant to) const;
  /// Returns whether the node's process ended in the interval. An empty name stands for any node.
  bool crashed(const std::string& node, Instant from = {}, Instant to = kNever) const;

  /// Returns the broken promises. The cluster must be healed and at rest.
  std::vector<std::string> check() const;
  /// Returns a line for each connection, publication and receipt.
  std::multimap<Instant, std::string> timeline() const;
};

std::string seconds_text(Instant time);

}  // namespace ph::sim
