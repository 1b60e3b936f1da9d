// SourceSync: syncs source files that have grown, because producers seldom do (docs/power_cuts.md). One sync runs at a
// time, beside the commits of the node. A round has a limit; the remaining files are first in the next round.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Backlogs;
class Ledger;

class SourceSync {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    const SourceTree& tree;
    AgentStats& stats;
    GenerationTable& table;
    Ledger& ledger;
    Backlogs& backlogs;
  };

  explicit SourceSync(const Parts& parts) : parts_(parts), timer_(parts.loop.make_timer()) {}

  /// Schedules the next round, which only adds marks if syncs are turned off. Rounds end when the agent stops.
  void schedule();

 private:
  void begin_round();
  void each_candidate(const std::function<void(Generation&)>& visit);
  void sync_next();
  std::shared_ptr<port::File> next_file();
  std::shared_ptr<port::File> descriptor_of(const Generation& g) const;

  const Parts parts_;
  std::unique_ptr<port::Timer> timer_;
  std::vector<StreamId> waiting_;       // each generation at most once
  std::map<StreamId, int> omitted_;     // rounds in a row without this generation, because its deletion is near
  std::map<StreamId, uint64_t> sizes_;  // at the previous round, of the generations that it has left to their marks
  std::set<std::pair<std::string, std::string>> of_backlogs_;  // directory and name
  std::set<StreamId> undecided_;                               // the next round examines them again
  size_t rounds_to_sweep_ = 0;
  size_t left_in_round_ = 0;
};

}  // namespace ph::agent
