// CursorWriter: stores the cursor of a LogSource with the state of its parts, and tells them what is durable. Only then
// may the log delete records. Owned by the LogSource, whose header lists the store entries. Event plane's loop.
//
// Every write is made on the disk thread from a snapshot, in the order of the snapshots. One write is open at a time,
// and a failed one is repeated.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/spool/backlog_limits.h"
#include "store/spool/cursor_entry.h"
#include "store/spool/log_queue.h"
#include "store/spool/log_retention.h"
#include "store/spool/output_signals.h"
#include "store/spool/pending_letters.h"
#include "store/spool/stream_identity.h"

namespace ph::spool {

/// Returns the position below which all events are durable at the end of their path, late ranges included.
uint64_t far_position(const StreamIdentity& stream, const LogQueue& queue);

class CursorWriter {
 public:
  struct Parts {
    LogQueue& queue;
    BacklogLimits& limits;
    PendingLetters& letters;
    StreamIdentity& stream;
    OutputSignals& signals;
    LogRetention& retention;
  };

  /// `options` and the parts must outlive it.
  CursorWriter(const LogSourceOptions& options, Parts parts, std::string cursor_key, std::string ages_key,
               port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store);
  ~CursorWriter() { *alive_ = false; }
  CursorWriter(const CursorWriter&) = delete;
  CursorWriter& operator=(const CursorWriter&) = delete;

  /// Schedules a write. A parked queue requests it from its main source instead.
  void changed(Write write);
  /// Writes until no change is left. `done` runs when they are durable or have failed.
  void persist_now(port::Task done);
  /// Runs the task when the present state is on disk. It waits for no later change, and outlasts failed writes.
  void when_durable(port::Task task);
  /// Adds the state of a parked queue to a write of its main source. Call the result when that write has ended.
  LogSourceOptions::Written stage_in(port::WriteBatch& batch);
  /// Handles the end of a write of `entry`.
  void persisted(bool written, const CursorEntry& entry);

  /// From now on, a sink of this node commits the cursor with its data, and the writer only reads it back.
  void leave_to_sink() { by_sink_ = true; }
  bool by_sink() const { return by_sink_; }
  /// Returns the cursor with its counters, and the dead letters that it passes and that are in no file yet.
  port::WriteBatch entries(const CursorEntry& entry);
  /// Returns true while dead letters depend on this source, because their file or their removal is not durable yet.
  bool keeps_letters() const { return !parts_.letters.empty(); }
  /// Returns the first settled record that the log keeps for its far acknowledgement; UINT64_MAX: none.
  uint64_t kept_from() const { return kept_from_; }

 private:
  void persist();
  void report_settled(const CursorEntry& entry);
  void end_paths(const CursorEntry& entry);

  const LogSourceOptions& options_;
  const Parts parts_;
  const std::string cursor_key_;
  const std::string ages_key_;
  port::DiskQueue& disk_;
  port::KeyedStore& store_;
  std::unique_ptr<port::Timer> persist_timer_;
  bool by_sink_ = false;
  Write due_ = Write::none;  // of the changes since the last write began
  bool persisting_ = false;
  std::vector<port::Task> after_persist_;
  std::vector<port::Task> count_waiters_;  // run once the counters as they are now are durable
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  uint64_t kept_from_ = UINT64_MAX;
  link::RangeSet ended_;  // dropped records that end_paths() has reported
};

}  // namespace ph::spool
