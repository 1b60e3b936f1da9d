// LogQueue: the events of a log that one target has not settled yet. It reads records in order, replaces dropped ranges
// and ranges that the disk cannot read by gaps, and counts each outcome when the cursor passes it. In memory: the
// LogSource that owns it writes entry(). Event plane's loop.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>

#include "core/link/range_set.h"
#include "port/dead_letters.h"
#include "port/event_source.h"
#include "port/loop.h"
#include "store/spool/cursor_entry.h"
#include "store/spool/dropped_ranges.h"
#include "store/spool/late_delivery.h"
#include "store/spool/record_reader.h"
#include "store/spool/segment_log.h"
#include "store/tally/spool_counts.h"

namespace ph::spool {

/// `route.spool.on_full`: handling of events above `bytes_max`, without those in flight.
enum class Overflow : uint8_t { keep_all, drop_oldest, drop_newest };

/// When a changed entry must be written.
enum class Write : uint8_t { none, later, now };

/// Other than keep_all, and a `keep`, are for targets that can be away: not for a source that is moved by
/// advance_entries().
struct LogSourceOptions {
  std::string route;
  std::string target;
  bool wants_far = false;
  Duration persist_after = std::chrono::seconds(1);
  Overflow overflow = Overflow::keep_all;
  uint64_t bytes_max = 0;          // without events in flight; only with an overflow that drops
  std::optional<Duration> keep;    // events that waited longer, while the node ran, are dropped
  bool link = false;               // the target compares OpenStream::assigned with a receiver before it calls next()
  bool reads_shown = false;        // it gets the records that the tail shows; ParkingSource delays its reports of them
  bool several_receivers = false;  // the link has more than one address
  /// Returns the first position from `from` on whose far acknowledgement a producer or sender waits for. The log keeps
  /// settled records from there on, because a receiver may lose them. Null: it keeps none.
  std::function<uint64_t(uint64_t from)> first_awaited{};
  /// The other settled records of a link stay as spare copies until their far acknowledgement. Needs `wants_far`.
  bool spares = false;
  bool relays = false;               // senders may keep spare copies of the records
  std::function<void()> on_spare{};  // runs when the log has got further spare copies
  /// Runs if a receiver has lost the records [first, last), whose spare copies were given up.
  std::function<Result<>(uint64_t first, uint64_t last)> on_lost{};
  /// Runs when an event among these records has become a dead letter, before the cursor passes it.
  std::function<void(link::Range records, const port::DeadLetter&)> on_letter{};
  tally::Book* book = nullptr;             // of the path audit
  commit::Committer* committer = nullptr;  // whose syncs the cursor shares; null: it has its own

  // ParkedQueues sets the rest. For the main log: a counter of all parked queues, and their part of each write.
  using Written = std::function<void(bool written)>;
  std::function<uint64_t(uint64_t port::TargetCounters::*)> parked_sum = [](auto) { return uint64_t{0}; };
  std::function<Written(port::WriteBatch&)> stage_parked{};
  // For a parked queue: the request for such a write, and the id of its stream if none is stored.
  std::function<void(Write)> parked_changed{};
  StreamId new_stream{};

  bool keeps_spares() const { return spares && link; }
  /// A route that drops can send a record in one run, and a gap in its place in the next.
  bool chains() const { return link && overflow == Overflow::keep_all && !keep; }
};

class LogQueue {
 public:
  /// `wake` runs when next() may return events again. `options` must outlive this object.
  LogQueue(const LogSourceOptions& options, SegmentLog& log, port::Loop& loop, std::function<void()> wake);

  /// Begins where the stored entry stands; nullopt: at the oldest record that is kept. Errors: of reading the log.
  Result<> begin(std::optional<CursorEntry> stored);
  CursorEntry entry() const;
  /// Returns the entry for a write. Its dropped ranges do not grow any more.
  CursorEntry stage();
  /// The entry is on disk. Returns true if next() waited for it.
  bool written(const CursorEntry& entry);

  struct Pulled {
    std::optional<port::Batch> batch;
    Write write = Write::none;
  };
  /// Returns the next events; those in order are part of `stream`. `local`: a sink of this node commits the entry
  /// together with the events.
  Pulled next(StreamId stream, size_t bytes_max, bool local);
  /// Call it when the log has written or lost records. Those that were handed out to `stream` before, and are lost, no
  /// longer count as events.
  void follow_log(StreamId stream);
  /// next() begins at `from` again, but not before the settled position.
  void rewind(uint64_t from = 0);
  /// Moves the cursor, and counts what it passes.
  void advance(uint64_t settled);
  void advance_late(StreamId stream, uint64_t settled);
  std::optional<uint64_t> set_outcome(uint64_t first, uint64_t last, const Outcome& outcome) {
    return spool::set_outcome(out_, first, last, outcome);
  }
  void count_duplicates(uint64_t events) { entry_.duplicate += events; }
  void count_maybe_duplicates(uint64_t events) { entry_.maybe_duplicate += events; }
  tally::SpoolCounts& counts() { return counts_; }
  /// Balances the book of the path audit if no event waits.
  void check_emptied();
  LateDelivery& late() { return late_; }
  const LateDelivery& late() const { return late_; }

  uint64_t settled() const { return entry_.settled; }
  uint64_t dropped_damaged() const { return entry_.dropped_damaged; }
  port::TargetCounters counters() const;

  // --- settled records that stay until their far acknowledgement
  /// Returns the first one from `from` on; UINT64_MAX: none.
  uint64_t first_kept(uint64_t from) const;
  /// Returns the first one that the limit of the route lets stay; UINT64_MAX: none.
  uint64_t first_to_keep(uint64_t far) const;
  uint64_t kept_bytes(uint64_t from) const;

  // --- for ParkedQueues
  void close_reader() { reader_.reset(); }
  /// Counts events that were never behind this cursor as taken and delivered.
  void count_in(uint64_t events) { entry_.began -= events; }
  /// Moves the counts of dropped and dead-lettered events from a queue that is empty to this one.
  void take_outcomes(LogQueue& from);
  /// Returns sequence and category hash of the records without events that are in flight below `end`.
  std::vector<std::pair<uint64_t, uint64_t>> markers(uint64_t end) const;

  // --- for BacklogLimits
  uint64_t handed_out() const { return handed_out_; }
  /// Moves `position` behind dropped and late ranges, and returns the record there; null: there is none, or it cannot
  /// be read now.
  const Record* waiting(uint64_t& position);
  /// Drops events that are not in flight. `reason`: the counter of the reason.
  void drop(const Drop& range, uint64_t CursorEntry::* reason);
  uint64_t dropped_bytes_from(uint64_t position) const { return drops_.bytes_from(position); }
  /// Returns the queued bytes besides those in flight, at most about a MiB too many while no record has been read.
  uint64_t waiting_bytes_at_most() const;

 private:
  /// A block that was handed out and is not settled.
  struct Out {
    uint64_t last;
    uint64_t events_after;
    uint64_t events;
    uint64_t end_byte;
    WallTime accepted_at;
    Disposition disposition;
    uint64_t rejected = 0;  // events, if the others are delivered
    uint64_t marker = 0;    // of a record without events: the hash of its category
    uint32_t chain = 0;     // up to `last`
    bool unwritten = false;
  };
  Result<> begin_at_oldest();
  Pulled next_in_order(StreamId stream, size_t bytes_max, bool local);
  void hand_out(const Record& record, std::string& packed, uint64_t& events);
  void hand_out_gap(std::string_view reason, const Out& out, std::string& packed);
  bool pass_unreadable();
  const Record* peek(uint64_t position, SegmentLog::Reach reach = SegmentLog::Reach::written) const;
  uint64_t behind_gaps(uint64_t position) const;
  void count_passed(Disposition disposition, uint64_t events);

  const LogSourceOptions& options_;
  SegmentLog& log_;
  port::Loop& loop_;
  mutable RecordReader reader_;
  CursorEntry entry_;  // `drops` and `late` are empty: drops_ and late_ have them
  DroppedRanges drops_;
  LateDelivery late_;
  tally::SpoolCounts counts_;
  bool late_turn_ = false;  // next() begins with late_
  std::deque<Out> out_;
  uint64_t handed_out_ = 0;  // position behind the last block that next() gave
  uint64_t handed_events_ = 0;
  bool drop_wanted_ = false;                      // next() waits until a dropped range is durable
  mutable std::optional<uint64_t> settled_byte_;  // SegmentLog::end_byte() at the cursor, once known
};

}  // namespace ph::spool
