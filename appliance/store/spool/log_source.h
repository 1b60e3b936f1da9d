// LogSource: the events of one target from the segment log of a route, as port::EventSource. Owned by the event plane's
// loop, between the log and an upstream or a sink of this node. It joins these parts:
//
//   queue    records in order, gaps, counters       log_queue.h
//   limits   drops events above spool.max or keep   backlog_limits.h
//   letters  dead letters until they are in a file  pending_letters.h
//   stream   id, receivers and far position         stream_identity.h
//   ends     show a restored disk to a receiver     unconfirmed_ends.h
//   writer   stores the state of the others         cursor_writer.h
//
// Every record contains the number of events before it. The delivered events of a target are therefore the number at
// its cursor, minus the number at its beginning, minus dropped and dead-lettered events. No counter exists only in
// memory, and a start needs no scan.
//
// The cursor moves in one of two ways, never both:
//   advanced()         an upstream: the cursor is written within persist_after, in one batch with the counters
//   advance_entries()  a sink of this node: it commits the cursor with its data. This source then only reads the stored
//                      cursor, because writing it earlier could skip data that is not durable
//
// Store entries, prefix s/<route>/t/<target>/:
//   cursor        cursor_entry.h
//   waited        waiting times (waiting_ages.h); only while the route has a `keep`
//   stream        stream_identity.h
//   spare         present if the settled records behind the far position are only spare copies, unless a sender waits
//   left, route   for targets that are no longer configured: orphans.h, handover.h
//   dead/<u64 key first>  a dead letter (dead_letters.h) whose file is not durable yet, or was not when the cursor
//                 passed
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "port/dead_letters.h"
#include "port/event_source.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/spool/backlog_limits.h"
#include "store/spool/cursor_entry.h"
#include "store/spool/cursor_writer.h"
#include "store/spool/log_queue.h"
#include "store/spool/log_retention.h"
#include "store/spool/output_signals.h"
#include "store/spool/pending_letters.h"
#include "store/spool/segment_log.h"
#include "store/spool/stream_identity.h"
#include "store/spool/unconfirmed_ends.h"

namespace ph::spool {

class LogSource final : public port::EventSource {
 public:
  /// A target without a cursor begins at the oldest record that is kept. Errors: of the store, of reading the log.
  static Result<std::unique_ptr<LogSource>> open(LogSourceOptions options, SegmentLog& log, LogRetention& retention,
                                                 port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store,
                                                 port::DeadLetters& dead_letters);

  // port::EventSource
  const std::string& route() const override { return options_.route; }
  const std::string& target() const override { return options_.target; }
  bool wants_far() const override { return options_.wants_far; }
  std::vector<port::OpenStream> open_streams() override;
  port::Pulled next(size_t bytes_max) override;
  void on_ready(port::Task ready) override { signals_.on_ready(std::move(ready)); }
  void will_use(StreamId stream, const std::string& receiver, port::Task durable) override;
  void answered(const std::string& receiver) override;
  void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) override;
  port::WriteBatch advance_entries(StreamId stream, uint64_t settled, uint64_t events) override;
  bool syncs_before_release() const override { return true; }
  void far_advanced(StreamId stream, uint64_t far) override;
  void far_ahead(StreamId stream, uint64_t first, uint64_t last) override;
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void expired(StreamId stream, uint64_t first, uint64_t last) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void renew(StreamId stream) override;
  port::Content compare(StreamId stream, uint64_t end, uint32_t fingerprint) override;
  std::optional<port::Batch> read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) override;
  void on_closed(std::move_only_function<void(StreamId)> closed) override { signals_.on_closed(std::move(closed)); }
  port::TargetCounters counters() const override;

  /// Drops the oldest records that were not sent yet, until at most `bytes_max` are queued besides those in flight.
  /// They become one gap block with the topic "dropped", which is sent when {gap, cursor, counters} are durable; then
  /// their segments are deleted. Runs automatically if the options require it.
  void drop_oldest(uint64_t bytes_max) { writer_.changed(limits_.drop_oldest(bytes_max)); }
  uint64_t settled() const { return queue_.settled(); }
  /// Returns the size of the settled records that stay until their far acknowledgement.
  uint64_t kept_bytes() const { return queue_.kept_bytes(std::max(writer_.kept_from(), stream_.far())); }
  /// Returns the position below which all events are durable at the end of their path, late ranges included.
  uint64_t far() const { return far_position(stream_, queue_); }
  /// Writes all changes now, for an orderly end. `done` runs when they are durable or have failed.
  void persist_now(port::Task done) override { writer_.persist_now(std::move(done)); }
  bool has(StreamId stream) const { return stream == stream_.id() || queue_.late().has(stream); }

  // --- for an owner that presents several sources as one (parked_queues.h)
  StreamId stream_id() const { return stream_.id(); }
  /// Takes back the events from position `from` on, so that next() returns them again.
  void rewind(uint64_t from);
  /// The record below `end` is a copy of the record `sequence` of another source, and keeps its waiting time.
  void inherit_age(uint64_t end, const LogSource& from, uint64_t sequence) {
    limits_.inherit_age(end, from.limits_, sequence);
  }
  LogQueue& queue() { return queue_; }
  CursorWriter& writer() { return writer_; }
  OutputSignals& signals() { return signals_; }

 private:
  LogSource(LogSourceOptions options, SegmentLog& log, LogRetention& retention, port::Loop& loop, port::DiskQueue& disk,
            port::KeyedStore& store, port::DeadLetters& dead_letters);
  Result<> load();
  bool move(StreamId stream, uint64_t settled);
  void apply_limits();

  const LogSourceOptions options_;
  SegmentLog& log_;
  LogRetention& retention_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  OutputSignals signals_{loop_};
  LogQueue queue_;
  BacklogLimits limits_;
  PendingLetters letters_;
  StreamIdentity stream_;
  CursorWriter writer_;
  std::shared_ptr<void> watch_;
  std::shared_ptr<void> tail_watch_;

  UnconfirmedEnds unconfirmed_;
  bool renewing_ = false;  // the new stream id is not durable yet
  uint64_t in_doubt_ = 0;  // unsettled events before a power cut, for which the last compare() has asked a renewal
};

}  // namespace ph::spool
