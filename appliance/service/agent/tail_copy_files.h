// TailCopyFiles: the files with the copied lines of tailed files (docs/tail_copies.md). Owned by the agent.
//
// The copy of a generation is a series of parts, named GENERATION-POSITION with 16 hexadecimal digits each. A part has
// frames (core/agent/copy_frame.h) from that position on. The files describe themselves: the store has no index.
//
// Frames go to the page cache on the loop, so a line is either copied or not when its source ends. Syncs run aside.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "core/agent/copy_frame.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"
#include "service/agent/tail_budget.h"

namespace ph::agent {

class Disposal;
class SourceReader;
class TailCopier;

class TailCopyFiles {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    TailStats& tail_stats;
    GenerationTable& table;
    SourceReader& reader;
    Disposal& disposal;
    TailCopier& copier;
  };

  TailCopyFiles(const Parts& parts, port::Files& files)
      : parts_(parts),
        files_(files),
        budget_({parts.options, parts.run, parts.loop, parts.tail_stats, parts.table, parts.reader, parts.disposal,
                 *this, parts.copier},
                files) {}

  /// The limit that the copies share with deleted files.
  TailBudget& budget() { return budget_; }
  const TailBudget& budget() const { return budget_; }

  /// Returns the stored copies by their generation. Errors: file.*, agent.newer_version.
  Result<std::map<StreamId, TailCopy>> load();
  /// Appends a frame. Errors: file.*; file.no_space also at the end of the TailBudget.
  Result<> append(Generation& g, const CopyFrame& frame);
  /// Deletes the parts that end at or below `position`, beside the loop.
  void release(StreamId generation, TailCopy& copy, uint64_t position);
  /// Deletes all parts before it returns, so that their names can be used again.
  void clear(Generation& g);
  /// Deletes the first part before it returns.
  void remove_first(Generation& g);
  /// Makes the appended frames durable. `done` also runs after a failure, which is counted.
  void sync(port::Task done);

  struct Found {
    Slice bytes;  // owns the records
    CopyFrame frame;
  };
  /// Returns the first intact frame that ends behind `position`, or nullopt. `hint` shortens the next search.
  /// Errors: file.*, which may be temporary.
  Result<std::optional<Found>> find(const Generation& g, uint64_t position, CopyPlace& hint);

  /// Returns the pattern of the paths of a copy.
  std::string pattern(StreamId generation) const;
  /// Returns true if an operator has deleted the copy.
  bool deleted(const Generation& g) const;
  uint64_t bytes() const { return bytes_; }
  uint64_t unsynced_bytes() const { return unsynced_bytes_; }

 private:
  std::string path(StreamId generation, uint64_t first) const;
  Result<> find_end(StreamId generation, TailCopy& copy);
  void count_unlink(const Result<>& outcome, uint64_t bytes);
  Result<> admit(const Generation& g, uint64_t growth);

  const Parts parts_;
  port::Files& files_;
  TailBudget budget_;
  std::shared_ptr<port::FileSystem> file_system_;  // null until the first frame
  std::set<std::string> unsynced_;
  uint64_t unsynced_bytes_ = 0;
  uint64_t bytes_ = 0;  // in whole pages
};

}  // namespace ph::agent
