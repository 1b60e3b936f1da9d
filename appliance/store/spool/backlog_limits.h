// BacklogLimits: drops events of a target because of `route.spool.max` with full = "drop_oldest" or "drop_newest", and
// because of `keep`. Owned by a LogSource, on the event plane's loop.
//
// Events in flight are never dropped. A drop is counted in memory at once, then written with cursor and counters in one
// batch. Only then is its gap block sent, and only then are its segments deleted. After any crash an event is therefore
// either still a record, or counted as dropped.
//
// Events that an earlier run had in flight may already be at a receiver, and are at the front of the queue again. After
// a start, nothing is therefore dropped from the front until the sender has pulled as much as was in flight, and has
// sent RESUME.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "port/loop.h"
#include "store/spool/log_queue.h"
#include "store/spool/segment_log.h"
#include "store/spool/waiting_ages.h"

namespace ph::spool {

class BacklogLimits {
 public:
  /// `due` runs when apply() must be called, besides the calls for each group that became durable.
  BacklogLimits(const LogSourceOptions& options, SegmentLog& log, port::Loop& loop, LogQueue& queue,
                std::function<void()> due);

  /// Call it once. `in_flight`: a receiver may have events that are queued.
  Write begin(bool in_flight);
  /// Drops the events that exceed a limit.
  Write apply();
  Write drop_oldest(uint64_t bytes_max);
  /// A write of all changes begins.
  void write_begins() { unwritten_bytes_ = 0; }
  /// No record below `position` waits any more, or is a spare copy.
  void settled(uint64_t position) { ages_.settled(position); }
  /// Returns the end of the records that have waited longer than `keep` in this run.
  uint64_t expired_below() const { return expired_below_; }
  /// The record below `end` is a copy of the record `sequence` of another log, and keeps its waiting time.
  void inherit_age(uint64_t end, const BacklogLimits& from, uint64_t sequence);

  /// The waiting times, for the store.
  std::string encode_ages() const { return ages_.encode(loop_.now()); }
  /// Returns false if they are damaged or newer; all events then start with age zero.
  bool load_ages(ByteView stored) { return ages_.decode(stored, loop_.now()); }

 private:
  using Surplus = std::function<bool(const Record&, uint64_t dropped_bytes)>;
  Write drop_while(const Surplus& surplus, uint64_t CursorEntry::* reason);
  Write drop_newest();
  Write drop_expired();
  Write drop(const Drop& range, uint64_t CursorEntry::* reason);

  const LogSourceOptions& options_;
  SegmentLog& log_;
  port::Loop& loop_;
  LogQueue& queue_;
  std::function<void()> due_;
  WaitingAges ages_;
  std::unique_ptr<port::Timer> ages_timer_;
  std::unique_ptr<port::Timer> asking_;  // pending: receivers are being asked for their events
  uint64_t known_end_;                   // the log's durable end, and end_byte() there, at the last apply()
  uint64_t known_end_byte_;
  uint64_t expired_below_ = 0;
  uint64_t unwritten_bytes_ = 0;  // dropped since the last write began
};

}  // namespace ph::spool
