// SourceCounts: keeps the book of one target of the source files, for the path audit. Owned by an AgentSource. Lines
// count when they are read, so the book has only the size of unread ones.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "service/agent/agent.h"
#include "service/agent/agent_run.h"
#include "service/agent/cursor_streams.h"
#include "service/agent/generation_table.h"
#include "service/agent/waiting_lines.h"

namespace ph::tally {
struct Entry;
}

namespace ph::agent {

class Ledger;

class SourceCounts {
 public:
  /// Does nothing if the target has no book. The arguments must outlive this object.
  SourceCounts(const AgentRun& run, GenerationTable& table, Ledger& ledger, const TargetOptions& target,
               const CursorStreams& streams, const WaitingLines& lines);

  /// Adds the change of the target's counters by which the cursor has moved on from a position.
  void settled(const Cursor& c, uint64_t from, const CounterRecord& before, const CounterRecord& after);
  /// Counts unread bytes that are gone, and those that a copy of the file has after all.
  void vanished(const Cursor& c, uint64_t bytes, uint64_t recovered);
  /// Notes that lines have begun to wait.
  void note_waiting() { changed_ = true; }
  void stage(port::WriteBatch& batch) const;
  void not_written() const;

 private:
  /// Returns null if the lines are not counted.
  tally::Entry* entry_of(const Cursor& c) const;
  void set_heads(tally::Entry& entry, const Cursor& c, uint64_t from) const;
  void restore_heads() const;
  void refresh();
  std::function<bool()> barrier() const;

  const AgentRun& run_;
  GenerationTable& table_;
  Ledger& ledger_;
  const TargetOptions& target_;
  const CursorStreams& streams_;
  const WaitingLines& lines_;
  std::map<std::string, std::pair<uint64_t, uint64_t>> waiting_;  // events in flight and unread bytes, by category
  bool changed_ = true;
  bool refreshed_ = false;
};

}  // namespace ph::agent
