// AgentSource: the events of one target from the source files of its route, as port::EventSource. It owns the
// target's counters, and asks its parts for the order of the files (ordering_groups.h) and of streams
// (cursor_streams.h).
//
// Counters change when the settled cursor passes the counted events, and are stored in the same batch as that cursor.
// Events that were returned but are not settled are `queued`, which exists only in memory. in = delivered + dropped +
// dead_lettered + queued is therefore true at any time and after any crash.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "base/release_rule.h"
#include "base/watchers.h"
#include "port/event_source.h"
#include "service/agent/agent_run.h"
#include "service/agent/cursor_streams.h"
#include "service/agent/delayed_reads.h"
#include "service/agent/generation_table.h"
#include "service/agent/letter_writer.h"
#include "service/agent/marked_lines.h"
#include "service/agent/ordering_groups.h"
#include "service/agent/source_counts.h"
#include "service/agent/source_reader.h"
#include "service/agent/tail_copy_reader.h"

namespace ph::agent {

class Backlogs;
class Retirement;
class Scanner;
class TailCopier;
class TailCopyFiles;

class AgentSource : public port::EventSource {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    port::DeadLetters& dead_letters;
    AgentStats& stats;
    TailStats& tail_stats;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
    Retirement& retirement;
    TailCopyFiles& copy_files;
    TailCopier& copier;
    Backlogs& backlogs;
    Scanner& scanner;
  };

  AgentSource(const Parts& parts, std::string route, TargetOptions target, CounterRecord counters);

  const std::string& route() const override { return route_; }
  const std::string& target() const override { return target_.name; }
  bool wants_far() const override { return target_.wants_far || target_.spares; }
  bool awaits_far() const override { return target_.wants_far; }
  std::vector<port::OpenStream> open_streams() override;
  port::Pulled next(size_t bytes_max) override;
  void on_ready(port::Task ready) override { on_ready_ = std::move(ready); }
  void will_use(StreamId stream, const std::string& receiver, port::Task durable) override;
  void found(StreamId stream, uint64_t first, uint64_t last) override;
  void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) override;
  port::WriteBatch advance_entries(StreamId stream, uint64_t settled, uint64_t events) override;
  void far_advanced(StreamId stream, uint64_t far) override;
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void discarded(const NodeId& origin, const std::string& category, uint64_t events) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void persist_now(port::Task durable) override;
  void renew(StreamId stream) override;
  port::Content compare(StreamId stream, uint64_t end, uint32_t fingerprint) override;
  std::optional<port::Batch> read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) override;
  bool take_back(StreamId stream, uint64_t from) override;
  void resume(StreamId stream) override;
  void never_sent(StreamId stream, uint64_t from) override {
    if (Cursor* c = streams_.find(stream)) c->events.unsent_from = from;
  }
  void on_closed(std::move_only_function<void(StreamId)> closed) override { on_closed_ = std::move(closed); }
  port::TargetCounters counters() const override;
  Mark mark() const override { return MarkedLines(parts_.loop, parts_.table, parts_.backlogs, *this); }
  std::shared_ptr<void> watch(std::function<void(const port::Batch&)> seen) override {
    return watchers_.add(std::move(seen));
  }

  // --- for the agent's other parts
  void add_stream(Cursor& c);
  void remove_stream(Cursor& c);
  /// The cursor has data: adds it to its group and calls on_ready.
  void ready(Cursor& c);
  /// Nothing of the cursor can be read any more; `unread` bytes of it never were.
  void ended(Cursor& c, uint64_t unread);
  /// Gives the cursor a new stream, which begins at its settled position.
  void renew_cursor(Cursor& c);
  /// Adds `maybe_duplicate`, events that may arrive twice, and `dropped_bytes`, whose file was lost.
  /// `unread_by`: the cursor, if it had not sent these bytes.
  void count(const CounterRecord& more, const Cursor* unread_by);
  /// The stream's records are removed: calls on_closed.
  void closed(StreamId stream);
  void wake();
  /// Counts the part of the cursor's loss that neither a receiver nor a copy of the file has. Once.
  void count_lost(Cursor& c);
  /// Of dropped bytes, those that a copy of the file has.
  void recovered(const Cursor& c, uint64_t bytes);

  /// Whether the target's sink writes cursors itself, together with its data.
  bool commits_itself = false;
  size_t letters_pending() const { return letters_.pending(); }
  OrderingGroups& groups() { return groups_; }

 private:
  friend class Ledger;  // stores counts_ with the cursors, and tells waiting_ of their changes
  port::Batch hand_out(Cursor& c, SourceReader::Read read);

  const Parts parts_;
  std::string route_;
  TargetOptions target_;
  CounterRecord counted_;
  CursorStreams streams_;
  WaitingLines waiting_;
  SourceCounts counts_;
  OrderingGroups groups_;
  LetterWriter letters_;
  DelayedReads again_;
  TailCopyReader copy_reader_{
      {parts_.options, parts_.loop, parts_.stats, parts_.tail_stats, parts_.reader, parts_.copy_files}};
  uint64_t queued_events_ = 0;
  uint64_t converted_in_turn_ = 0;  // bytes of files
  port::Task on_ready_;
  Watchers<const port::Batch&> watchers_;
  std::move_only_function<void(StreamId)> on_closed_;
  bool waking_ = false;
};

inline Delivery delivery_of(const Cursor& c) {
  return {c.settled, c.far, c.source->awaits_far()};
}
/// Returns the first position that is sent again if a relay loses it, and the file still has it.
inline uint64_t first_resendable(const Cursor& c) {
  return Delivery{c.settled, c.far, c.source->wants_far()}.first_needed();
}
/// Returns the first position that the node must keep for any target, also for one that its route has lost.
inline uint64_t first_needed(const Generation& g) {
  uint64_t first = UINT64_MAX;
  for (const auto& c : g.cursors) first = std::min(first, delivery_of(*c).first_needed());
  for (const FormerTarget& former : g.former) first = std::min(first, former.settled);
  return first;
}
/// Returns the first position that any target may still read. From there on, lines keep their ids and times.
inline uint64_t first_readable(const Generation& g) {
  uint64_t first = first_needed(g);
  for (const auto& c : g.cursors) first = std::min(first, first_resendable(*c));
  return first;
}
/// Returns true if settled lines of the file have not reached the end of their path, and were not given up.
inline bool may_resend(const Generation& g) {
  return !g.retirement.spare_freed &&
         std::ranges::any_of(g.cursors, [](const auto& c) { return first_resendable(*c) < c->settled; });
}
/// Returns true if settled lines of the file wait for a far acknowledgement.
inline bool awaits_far(const Generation& g) {
  return std::ranges::any_of(g.cursors, [](const auto& c) { return delivery_of(*c).keeps_settled(); });
}
inline bool all_acknowledged(const Generation& g) {
  return all_settled(g) && !awaits_far(g);
}

}  // namespace ph::agent
