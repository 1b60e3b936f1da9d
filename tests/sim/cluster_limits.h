// The documented limits of the cluster, which excuse a check of the simulator, and the share of excused checks.
// tests/tools/test_sim_limits.py checks that each page has the quoted words.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace ph::sim {

struct Limit {
  const char* name;
  const char* page;  // of the manual, or below appliance/service/
  const char* words;
};

/// The limit that applies to a check; null: the promise has to hold.
using Excuse = const Limit*;

namespace limit {
inline constexpr Limit kNodeAway{"node away", "docs/limits.md", "is unavailable while its node is away"};
inline constexpr Limit kDisk{"own disk", "broker/docs/durability.md", "meanwhile nothing is acknowledged"};
inline constexpr Limit kNoQuorum{"no quorum or required replica", "replica/docs/README.md",
                                 "acknowledgements for durable sessions wait"};
inline constexpr Limit kSilentReplica{"silent replica", "replica/docs/README.md",
                                      "each rule that waits for the disk also waits for them"};
inline constexpr Limit kFailover{"own failover", "replica/docs/README.md",
                                 "closes (0x89) the connections that have a durable session"};
inline constexpr Limit kStart{"start", "cluster/docs/retained.md",
                              "starting node accepts clients after its first comparison"};
inline constexpr Limit kSlowMove{"fault on the way of a move", "cluster/docs/moves.md",
                                 "If the move takes more than 6 s"};
inline constexpr Limit kLateConnect{"late CONNECT", "cluster/docs/moves.md", "A CONNECT that its client has given up"};
inline constexpr Limit kAbsentSession{"absent session", "cluster/docs/moves.md",
                                      "starts another session (session present 0)"};
inline constexpr Limit kTwoSessions{"two sessions", "cluster/docs/moves.md",
                                    "exchanges that were incomplete can repeat"};
inline constexpr Limit kOlderSession{"older session", "cluster/docs/moves.md",
                                     "a client can alternate between its two sessions"};
inline constexpr Limit kMerge{"merge", "cluster/docs/moves.md", "two sessions are merged"};
inline constexpr Limit kMergedWill{"will of a merged session", "cluster/docs/moves.md", "its will is discarded"};
inline constexpr Limit kClocks{"clocks", "cluster/docs/moves.md",
                               "the clocks of the nodes decide which session is the later one"};
inline constexpr Limit kCrashInSplit{"crash with two sessions", "cluster/docs/moves.md", "A crash before the merge"};
inline constexpr Limit kEvicted{"evicted at the disk budget", "broker/docs/disk_budget.md",
                                "while the stored bytes exceed the budget, whole sessions end"};
inline constexpr Limit kGap{"disconnected because of a gap", "docs/cluster.md", "its node disconnects it (0x80)"};
inline constexpr Limit kSpoolFull{"full spool of an absent node", "docs/cluster.md",
                                  "Beyond that they drop these copies"};
inline constexpr Limit kDropped{"QoS 0 for a memory session", "cluster/docs/routing.md",
                                "messages for its memory sessions are dropped"};
inline constexpr Limit kUncounted{"counter lost in a crash", "cluster/docs/scenarios.md",
                                  "A crash loses the last counts of its node"};
inline constexpr Limit kAtLeastOnce{"QoS 1 repeats", "broker/docs/durability.md",
                                    "QoS 1 is sent at once, because it may repeat"};
inline constexpr Limit kEventCopies{"event of several nodes", "cluster/docs/routing.md",
                                    "the copy of another node can therefore arrive again"};
inline constexpr Limit kEventAgain{"event after a restart", "broker/docs/durability.md",
                                   "repeat to clients without a durable session"};
inline constexpr Limit kSecondCopy{"second copy of a kept message", "docs/cluster.md",
                                   "A failover, or a clean start during a partition, can cause a second copy"};
inline constexpr Limit kLateMessage{"message delayed past its session", "cluster/docs/moves.md",
                                    "A message that a fault has delayed"};
inline constexpr Limit kPublisherMoved{"publisher changes its node", "cluster/docs/moves.md",
                                       "the publisher changes its node while the old one has a backlog"};
inline constexpr Limit kPublisherFailover{"publisher's node fails over", "cluster/docs/moves.md",
                                          "the publisher's node fails over with a backlog"};
inline constexpr Limit kFirstCopy{"first copy refused or unrouted", "cluster/docs/moves.md",
                                  "its first copy was refused"};
inline constexpr Limit kFenceTimeout{"fence timeout", "cluster/docs/moves.md", "the old way makes no progress for 4 s"};
inline constexpr Limit kRestartInMove{"restart during a move", "cluster/docs/moves.md",
                                      "a node restarts during the move"};
inline constexpr Limit kReturn{"return to the same node", "cluster/docs/moves.md",
                               "the session returns to A before C has seen it leave"};
inline constexpr Limit kNoFence{"no fence", "cluster/docs/moves.md", "is not up any more, so that C sends no fence"};
inline constexpr Limit kDisconnect{"DISCONNECT not stored", "broker/docs/durability.md",
                                   "or that its will was published"};
inline constexpr Limit kLaterConnect{"will after a later CONNECT", "docs/cluster.md",
                                     "A will is discarded if its client has connected again"};
inline constexpr Limit kNewWill{"will not stored yet", "broker/docs/durability.md",
                                "CONNACK does not wait for the will"};
inline constexpr Limit kRetainedClocks{"clocks of retained messages", "docs/limits.md",
                                       "The wall clocks decide between concurrent CONNECTs and retained messages"};
}  // namespace limit

/// Counts the checks of runs by kind.
class Tally {
 public:
  /// `holds`: the promise was kept, so the excuse was not needed.
  void add(const char* kind, Excuse excuse, bool holds);
  void add(const Tally& other);
  /// Returns a table by kind and limit: the share of excused checks, and how many of these have needed their excuse.
  std::string text() const;

 private:
  struct Counts {
    uint64_t checks = 0;
    uint64_t broken = 0;
  };
  std::map<std::pair<const char*, Excuse>, Counts> counts_;
};

}  // namespace ph::sim
