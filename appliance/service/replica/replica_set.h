// ReplicaSet: selects the replicas of a shard that runs on this node, and keeps the in-sync set of its row true.
//
// Invariant: each node that is in the row, or that a write with an unknown outcome may still put there, has all
// completed batches. So the log waits for a replica from before the write that adds it until after the write that
// removes it. The first write begins a term, which voids the open writes of earlier processes.
#pragma once

#include "service/replica/mark_check.h"
#include "service/replica/replicated_log.h"

namespace ph::replica {

class ReplicaSet {
 public:
  ReplicaSet(Context& context, ReplicatedLog& log) : context_(context), log_(log) {}

  /// Takes the next step. Call regularly, and when the row has changed. Returns the time until which no other node can
  /// have the shard; nullopt: the term has not begun.
  std::optional<Instant> step(const Listed& row);
  /// Returns whether the shard has no replica, and cannot get one without a further step.
  bool unreplicated() const { return begun_ && possible_.empty(); }
  /// Sends the progress of the journal to the witnesses, if it has changed. step() does so at intervals.
  void report(const Listed& row);
  /// Sets replicas and trouble.
  void describe(const Listed& row, Status& out) const;

 private:
  struct Chosen {
    std::string node;
    bool was_in_sync = false;
    std::optional<Instant> silent_since;
    uint64_t returned_at = 0;  // completed position of the log when the replica was last silent
  };

  void begin_term(const Listed& row);
  void choose(size_t wanted);
  bool gives_up(const Chosen& replica) const;
  std::optional<std::string> next_candidate();
  void propose(const Listed& row, Names in_sync);

  Context& context_;
  ReplicatedLog& log_;
  const uint64_t run_ = context_.loop.random().next() | 1;
  MarkCheck check_;
  bool begun_ = false;
  std::vector<Chosen> chosen_;
  std::string last_candidate_;
  uint64_t revision_ = 0;
  Names possible_;         // the row's in-sync set, and those of the writes that have its revision as their condition
  bool wrote_ = false;     // there are such writes
  uint64_t reported_ = 0;  // count
  Instant report_at_{};
};

}  // namespace ph::replica
