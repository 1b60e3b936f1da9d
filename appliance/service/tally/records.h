// Records: the state of the path audit besides the counts: received tallies, findings, and the history of the routes.
// Event plane's loop. Senders repeat their tallies on each new connection, so these are written with a delay.
//
// Store entries, each u8 version 1 and then codec/peer/fields.h:
//   v/f/<flow>   FlowRecord
//   v/u          list of UpstreamHistory
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "core/tally/upstream_history.h"
#include "core/tally/view.h"
#include "store/tally/books.h"

namespace ph::tally {

/// A way on which the events of a flow leave this node.
struct Exit {
  static constexpr uint64_t kHere = 0;  // the targets that are no links
  uint64_t upstream = kHere;
  bool routed = false;
  uint64_t untraced_periods = 0;  // of the upstream, when `bounds` was last set
  Bounds bounds;
  bool continued = false;  // the predecessor of this node is known to have had the upstream
  PH_FIELDS(upstream, routed, untraced_periods, bounds, peer::kMayEnd, continued)
};

struct FlowRecord {
  std::vector<Exit> exits;
  std::vector<Received> tallies;
  std::vector<Finding> findings;
  uint64_t first_ms = 0;   // when the first tally came
  uint64_t inherited = 0;  // as in Hop
  bool retired = false;    // outlasts the row of the origin in the fleet
  PH_FIELDS(exits, tallies, findings, first_ms, peer::kMayEnd, inherited, retired)

  /// Returns null if the flow was never routed there.
  const Exit* exit(uint64_t upstream) const;
};

class Records {
 public:
  static constexpr size_t kPathsMax = 32;                 // of one flow; a new one replaces the oldest
  static constexpr size_t kTalliesBytesMax = 32UL << 20;  // encoded; one sender may occupy as much as is free
  static constexpr Duration kWriteDelay = 5s;

  Records(port::Loop& loop, commit::Committer& committer) : loop_(loop), committer_(committer) {}
  /// Deletes the records of flows that the books have forgotten. Errors: of the store.
  Result<> load(port::KeyedStore& store, const Books& books);

  const std::map<Flow, FlowRecord>& flows() const { return flows_; }
  const FlowRecord* find(const Flow& flow) const;
  /// Returns the record for a change, which is written after at most `delay`.
  FlowRecord& change(const Flow& flow, Duration delay = {});
  /// Replaces the tally of the same path. Returns false if there is no room.
  bool put(Tally tally, uint64_t now_ms);
  /// Returns whether a tally of another origin has come from this node.
  bool is_relay(ByteView node) const { return relays_.contains(node); }

  std::vector<UpstreamHistory>& upstreams() { return upstreams_; }
  void write_upstreams();
  void write_if_due();
  /// Writes all changes. `done` runs when they are durable.
  void write(port::Task done);

 private:
  void add_usage(const Tally& tally);

  port::Loop& loop_;
  commit::Committer& committer_;
  std::map<Flow, FlowRecord> flows_;
  std::vector<UpstreamHistory> upstreams_;
  std::set<Flow> dirty_;
  Instant due_ = Instant::max();
  std::map<std::string, size_t> bytes_of_sender_;
  size_t bytes_ = 0;
  std::set<std::string, std::less<>> relays_;
};

}  // namespace ph::tally
