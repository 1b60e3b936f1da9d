// TailCopier: copies the waiting lines of tailed files to the node's disk while a target lags, and deletes the copies
// that all targets have (docs/tail_copies.md). Owned by the agent.
//
// It reads a file with a cursor of its own, so a copy has the events that a target would get: decoded, joined and
// masked, at their positions in the file. All targets of a route share one copy.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"
#include "service/agent/source_reader.h"

namespace ph::agent {

class Ledger;
class Retirement;
class Scanner;
class TailCopyFiles;

class TailCopier {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
    Retirement& retirement;
    TailCopyFiles& copy_files;
    Scanner& scanner;
  };

  explicit TailCopier(const Parts& parts)
      : parts_(parts), round_timer_(parts.loop.make_timer()), turn_timer_(parts.loop.make_timer()) {}

  /// Watches a generation until no line of it waits and its copy is deleted.
  void watch(Generation& g);
  /// A target is told that events are ready, or asks for them. If it does not ask, it lags for all files.
  void offered(const AgentSource& source) { offered_.try_emplace(&source, parts_.loop.now()); }
  void pulled(const AgentSource& source) { offered_.erase(&source); }
  /// Copies the waiting lines of a file without delay, because it loses its descriptor.
  void hurry(Generation& g);
  /// Likewise, and copies the first block before it returns. Ends no generation.
  void copy_now(Generation& g);
  /// Returns true if the copy has all whole lines of the file.
  bool caught_up(const Generation& g) const;
  /// Deletes the copies that all targets have, without waiting for their round.
  void release_all();
  /// Copies the waiting lines, also if no target lags yet. `done` runs when they are durable.
  void stop(port::Task done);
  void add_alarms(std::vector<AgentAlarm>& to) const;

 private:
  struct Watched {
    uint64_t size = 0;  // the targets lag if they lack these bytes too long
    Instant since{};
    bool queued = false;
    std::unique_ptr<Cursor> cursor{};  // null: nothing was copied in this run
  };

  void round();
  void examine(StreamId id);
  Duration ignored_for(const Cursor& c) const;
  bool lags(const Generation& g, Watched& watched) const;
  void release(Generation& g);
  void note_size(Generation& g);
  void enqueue(const Generation& g, Watched& watched);
  void turn();
  void copy_next();
  Cursor& place_cursor(Generation& g, Watched& watched);
  Result<bool> copy_block(Generation& g, Cursor& c);
  Result<> advance(Generation& g, Cursor& c, const SourceReader::Outcome& outcome);
  Result<> store(Generation& g, const Cursor& c, const SourceReader::Outcome& outcome);

  const Parts parts_;
  std::unique_ptr<port::Timer> round_timer_;
  std::unique_ptr<port::Timer> turn_timer_;
  std::map<const AgentSource*, Instant> offered_;
  std::map<StreamId, Watched> watched_;
  std::set<StreamId> awake_;  // the others have a complete copy, and take turns in the rounds
  StreamId last_woken_;
  std::deque<StreamId> queue_;    // of files with lines to copy, which take turns
  std::optional<Error> refusal_;  // why the first file of the queue waits
  bool syncing_ = false;
};

}  // namespace ph::agent
