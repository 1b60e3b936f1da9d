// Arrivals: gives the bytes of source files their times when the agent first sees them, and keeps these times while the
// lines wait (docs/times.md). Event plane's loop.
//
// Bounds: kPartsMax for one file, and about kPartsInAll for all. Beyond them, the times of the largest backlogs become
// coarser, which is logged.
//
// Store entries a/t/<8 id><8 page number>, both big-endian; arrival_times.h has the value.
// They are written without a sync, and only for lines that wait.
#pragma once

#include <memory>
#include <set>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;

class Arrivals {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    port::KeyedStore& store;
    AgentStats& stats;
    GenerationTable& table;
    Ledger& ledger;
  };

  static constexpr size_t kPartsMax = 16'384;
  static constexpr size_t kPartsInAll = 16 * kPartsMax;

  explicit Arrivals(const Parts& parts);

  /// Call it when the generations are loaded, before the first scan. Errors: of the store.
  Result<> load();
  /// Gives a time to the bytes of the generation that have none. `found`: the agent has not watched the file while they
  /// were written.
  void note(Generation& g, bool found = false);
  /// Returns true if the file was last changed long before the first start of the agent, which is the time of its
  /// bytes.
  bool is_older_than_agent(const Generation& g) const;
  /// The targets may have passed lines of the generation, or its times have changed.
  void touch(const Generation& g);
  /// Removes the stored times with the next write of the ledger.
  void forget(Generation& g);
  /// Adds the times that are not stored yet to the next write of the ledger.
  void stop();

 private:
  void limit(Generation& g);
  void round();
  void stage(Generation& g, bool keeps, port::WriteBatch& to) const;
  void write_with_ledger(const port::WriteBatch& batch) const;

  const Parts parts_;
  const std::unique_ptr<port::Timer> timer_;
  std::set<StreamId> touched_;
  size_t added_ = 0;     // parts, since all were counted
  WallTime earliest_{};  // of found bytes
  bool stopped_ = false;
};

/// Returns the time since which the line at a position has waited, for the lag of a target.
WallTime waiting_since(const Generation& g, uint64_t position);

}  // namespace ph::agent
