// EventSource: the events of one (route, target) pair, from the source files of the agent or from a cursor over the
// segment log of a route. It owns the durable cursor and the counters of the pair. Sinks pull, sources never push: an
// upstream or a local sink calls next() and reports its progress.
//
// A source returns each event once, in stream order, and keeps no bytes. The caller of next() keeps a batch until it is
// acknowledged, and resends it from memory.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/metrics.h"
#include "base/time.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::port {

/// Consecutive blocks of one stream. The positions of a stream have no holes: each batch begins at the end of the
/// previous one, and lost or dropped events are a gap block. Positions are byte offsets in a source file, or record
/// sequence numbers in a segment log.
struct Batch {
  StreamId stream;
  uint64_t first = 0;
  uint64_t last = 0;  // exclusive
  uint64_t events = 0;
  /// Blocks, each as varint (last - first of the block), then the sized encoded block (codec/event/block.h). The first
  /// block begins at `first`, each further one at the end of the previous one.
  Slice packed;
  uint32_t fingerprint = 0;  // of the source's content before `last`, for EventSource::compare(); 0: none
};

/// The source has no events to return. Those of streams that the caller has paused with take_back() do not count.
struct Empty {};
/// The source has events, but must wait before it returns them, usually for a write to its disk. A target that has
/// waited for its batch interval asks again at on_ready(). If it began a new interval instead, the source could be not
/// ready at the end of each one, and no event would ever leave.
struct NotReady {};
/// The answer of EventSource::next().
using Pulled = std::variant<Batch, Empty, NotReady>;

/// Returns the batch of an answer. Only for callers that never delay a pull, so that they pull again at each on_ready()
/// whatever the answer was.
inline std::optional<Batch> batch_of(Pulled pulled) {
  Batch* const batch = std::get_if<Batch>(&pulled);
  return batch ? std::optional(std::move(*batch)) : std::nullopt;
}

/// `cut_off`: a power cut has removed the content, so only the ids of the events before it can show a difference.
enum class Content : uint8_t { unknown, same, different, cut_off };

/// State of a stream that was open when the process started.
struct OpenStream {
  StreamId stream;
  uint64_t settled = 0;            // positions below are acknowledged; next() begins here
  uint64_t far = 0;                // positions below are durable at the end of the path
  uint64_t assigned = UINT64_MAX;  // end of all positions ever returned. A receiver with a higher one proves that the
                                   // disk of this node was restored from an older copy. UINT64_MAX: unknown
  std::vector<std::string> receivers;  // addresses that may have events above `settled`; ask them first
  std::map<std::string, uint64_t>
      assigned_at{};  // replaces `assigned` for receivers that earlier runs have not reached
};

/// The events that a source keeps apart for a destination that takes none: a topic, table or index.
struct ParkedQueue {
  StreamId stream;
  uint64_t bytes = 0;  // not settled
};

/// The state of a source that can park events.
struct Parking {
  StreamId stream;                        // whose events it parks
  std::vector<std::string> destinations;  // that have a queue
  bool has_room = false;                  // for a further queue
};

/// Counters of a route and target, in events unless noted. in = delivered + dropped + dead_lettered + queued.
struct TargetCounters {
  uint64_t in = 0;
  uint64_t delivered = 0;
  uint64_t duplicate = 0;          // the receiver already had them
  uint64_t maybe_duplicate = 0;    // sent to another receiver while the first one was unreachable
  uint64_t dropped = 0;            // sum of the following
  uint64_t dropped_expired = 0;    // message expiry passed before delivery
  uint64_t dropped_damaged = 0;    // damaged on disk
  uint64_t dropped_full = 0;       // route.spool.on_full = "drop_..."
  uint64_t dropped_keep = 0;       // waited longer than route.spool.expire_after
  uint64_t dropped_filter = 0;     // by [[route.filter]]
  uint64_t dropped_by_target = 0;  // it has accepted their request, but not them
  // Source files: truncated or deleted by other programs before they were read; not counted in `in`.
  uint64_t dropped_bytes = 0;
  uint64_t dead_lettered = 0;
  uint64_t queued = 0;
  uint64_t queued_bytes = 0;
  uint64_t unread_bytes = 0;  // source files: not read yet, so not counted in `in`
  uint64_t awaiting_far = 0;  // spools and source files that keep delivered events for their far acknowledgement
  std::optional<WallTime> oldest_unacked;

  /// Turns so many delivered events into dropped ones. The cursors count them as delivered, as older releases expect.
  void count_discarded(uint64_t events) {
    dropped_by_target = std::min(events, delivered);
    delivered -= dropped_by_target;
    dropped += dropped_by_target;
  }

  using Self = TargetCounters;
  static constexpr MetricFamily kDropped{"route_events_dropped_total", "Events dropped before delivery.", "reason"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(in, {"route_events_in_total", "Events for the target."}),
      PH_METRIC(delivered, {"route_events_delivered_total", "Events that the target acknowledged."}),
      PH_METRIC(duplicate, {"route_events_duplicate_total", "Delivered events that the receiver already had."}),
      PH_METRIC(maybe_duplicate, {"route_events_possible_duplicate_total",
                                  "Events sent to another receiver while the first one was unreachable."}),
      PH_METRIC(dropped, kStatusOnly),
      PH_METRIC(dropped_expired, kDropped, "expired"),
      PH_METRIC(dropped_damaged, kDropped, "damaged"),
      PH_METRIC(dropped_full, kDropped, "spool_full"),
      PH_METRIC(dropped_keep, kDropped, "too_old"),
      PH_METRIC(dropped_filter, kDropped, "filter"),
      PH_METRIC(dropped_by_target, kDropped, "target"),
      PH_METRIC(dropped_bytes,
                {"route_dropped_bytes", "Bytes of source files truncated or deleted before they were read."}),
      PH_METRIC(dead_lettered, {"route_events_dead_lettered_total", "Events that the target rejected."}),
      PH_METRIC(queued, {"route_queued_events", "Events read but not delivered."}),
      PH_METRIC(queued_bytes, {"route_queued_bytes", "Bytes of these events."}),
      PH_METRIC(unread_bytes, {"route_unread_bytes", "Bytes of source files that are not read yet."}),
      PH_METRIC(awaiting_far,
                {"route_awaiting_far", "Spools and source files whose delivered events await a far acknowledgement."}),
  };
};
static_assert(all_declared<TargetCounters>(sizeof(TargetCounters::oldest_unacked)));
class EventSource {
 public:
  virtual ~EventSource() = default;

  virtual const std::string& route() const = 0;
  virtual const std::string& target() const = 0;
  /// Returns true if the source needs far_advanced(): for ack = "far", for its senders, or for its spare copies.
  virtual bool wants_far() const = 0;
  /// Returns true if somebody with ack = "far" waits for an event that has not reached the end of its path. Otherwise a
  /// far acknowledgement only frees spare copies, and may be late.
  virtual bool awaits_far() const { return wants_far(); }

  /// Returns the streams with events that are, or may be, not settled. Call it once at start, before next().
  virtual std::vector<OpenStream> open_streams() = 0;

  /// Returns the next events, about `bytes_max` bytes but at least one block. After Empty and NotReady, on_ready()
  /// reports when there may be events.
  virtual Pulled next(size_t bytes_max) = 0;
  /// Sets the only callback. It runs on the loop when next() may return events again.
  virtual void on_ready(Task ready) = 0;

  /// Call before the first part of `stream` is sent to `receiver`. `durable` runs when this is on disk; send nothing of
  /// the stream to that receiver earlier. After a crash, the source lists the receiver in OpenStream::receivers.
  virtual void will_use(StreamId stream, const std::string& receiver, Task durable) = 0;
  /// Call when a receiver has reported its positions of all streams, before the next call of next().
  virtual void answered(const std::string& /*receiver*/) {}

  /// Reports that a receiver has had [first, last) of a batch without events since an earlier run. Call it before the
  /// advanced() that passes the batch.
  virtual void found(StreamId /*stream*/, uint64_t /*first*/, uint64_t /*last*/) {}
  /// Reports that a receiver acknowledged all positions below `settled`, which are `events` more than before.
  /// `duplicates` of them were at the receiver already. Cursor and counters are persisted together within a second.
  virtual void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) = 0;
  /// Persists the cursor now. For targets that cannot report after a crash which events they have.
  virtual void persist_now(Task durable) { durable(); }
  /// Returns the store entries that advanced() would write. Sinks on this node commit them together with the data. The
  /// source has advanced when this returns, so the sink must commit the entries or stop the process.
  virtual WriteBatch advance_entries(StreamId stream, uint64_t settled, uint64_t events) = 0;
  /// Runs `task` when advance_entries() may pass the positions below `end`: at once, unless the source has returned
  /// them before their write.
  virtual void when_written(StreamId /*stream*/, uint64_t /*end*/, Task task) { task(); }
  /// Returns true if the source syncs the store before it deletes the events that advance_entries() has passed.
  virtual bool syncs_before_release() const { return false; }
  /// Reports that all positions below `far` are durable at the end of the path.
  virtual void far_advanced(StreamId stream, uint64_t far) = 0;
  /// Reports that [first, last) is durable at the end of its path, while earlier positions wait for other targets
  /// there. The source does not store this; the receivers report it again after a restart.
  virtual void far_ahead(StreamId /*stream*/, uint64_t /*first*/, uint64_t /*last*/) {}
  /// Reports that the receiver rejected a block permanently, or some of its lines: `block`, which is encoded, then has
  /// only these lines. The source writes it to the dead letters before its cursor passes [first, last). The source
  /// counts its events; they are not part of advanced()'s `events`.
  virtual void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) = 0;
  /// Reports that the events of a block expired on their path. They count as dropped when the cursor passes the block,
  /// and are not part of advanced()'s `events`. Sources whose events never expire keep this default.
  virtual void expired(StreamId /*stream*/, uint64_t /*first*/, uint64_t /*last*/) {}
  /// Reports that the target has discarded events of the last advanced(), without naming them. They count as dropped.
  virtual void discarded(const NodeId& /*origin*/, const std::string& /*category*/, uint64_t /*events*/) {}
  /// Call before `events` events are sent to another receiver although the first one is unreachable and may have them.
  /// `durable` runs when the count is on disk; send them only then. A failed write is retried until it succeeds.
  virtual void rerouted_unasked(uint64_t events, Task durable) = 0;
  /// Reports that a receiver has positions above the end of this stream: the disk of this node was restored from an
  /// older copy. The source creates a new stream id durably, raises an alarm, and next() continues at `settled` under
  /// the new id.
  virtual void renew(StreamId stream) = 0;
  /// Compares the content before `end` with the fingerprint of a batch that ended there. It differs, or is missing, if
  /// this node was rolled back or cloned. Settled positions need no answer.
  virtual Content compare(StreamId /*stream*/, uint64_t /*end*/, uint32_t /*fingerprint*/) { return Content::unknown; }
  /// Returns settled events from `from` on again, with their ids, because a receiver has lost them before the end of
  /// their path. No cursor or counter changes. The batch may end behind `until`. If `packed` is empty, the source does
  /// not keep its positions. Returns nullopt if the events cannot be read now.
  virtual std::optional<Batch> read_again(StreamId /*stream*/, uint64_t /*from*/, uint64_t /*until*/,
                                          size_t /*bytes_max*/) {
    return std::nullopt;
  }

  /// Returns the events from position `from` on, the end of a batch, to the source. No receiver has them, and the
  /// caller discards them, so that a category that is held uses no memory that others need. next() returns no events of
  /// the stream, or of streams in the same ordering group, until resume(). Returns false without any change if the
  /// source cannot do this.
  virtual bool take_back(StreamId /*stream*/, uint64_t /*from*/) { return false; }
  /// Continues a stream after take_back(). No effect on other streams.
  virtual void resume(StreamId /*stream*/) {}

  /// Moves a block, or some of its lines as for rejected(), to the queue of `destination` when the cursor passes it, so
  /// that it delays no other events of its stream. They stay queued, and are not part of advanced()'s `events`. next()
  /// returns each queue as a stream of its own, in the order of the former positions; take_back() pauses it.
  /// Returns false without any change if the stream has only one destination, or if no further queue is possible.
  virtual bool park(StreamId /*stream*/, uint64_t /*first*/, uint64_t /*last*/, const Slice& /*block*/,
                    const std::string& /*destination*/) {
    return false;
  }
  /// Returns the queue of a destination, from the first park() until all of its events are settled.
  virtual std::optional<ParkedQueue> parked(const std::string& /*destination*/) const { return std::nullopt; }
  /// Returns nullopt if the source never parks events.
  virtual std::optional<Parking> parking() const { return std::nullopt; }
  /// Returns true if a publisher waits for queued events: for their far acknowledgement, or for their space.
  virtual bool publisher_waits() const { return false; }
  /// Returns true in the second of these cases.
  virtual bool lacks_space() const { return false; }

  /// Reports at a stop that no receiver has got positions from `from` on in this run, although next() has returned
  /// them. New filters then apply to them after the next start.
  virtual void never_sent(StreamId /*stream*/, uint64_t /*from*/) {}

  /// Sets the callback for streams that have ended (file deleted, epoch closed) and are settled to their end. Receivers
  /// may then delete their state of the stream.
  virtual void on_closed(std::move_only_function<void(StreamId)> closed) = 0;

  virtual TargetCounters counters() const = 0;

  /// Returns true when all events that the source had at the call of mark() are settled. It may wait for some later
  /// events too, but it ends under a steady inflow. Do not call it after the end of the source.
  using Mark = std::move_only_function<bool()>;
  /// The default is for sources without a steady inflow.
  virtual Mark mark() const {
    return [this] { return counters().queued == 0; };
  }

  /// Runs `seen` for each batch that next() returns, until the returned handle is destroyed. Sources with a log keep
  /// this default, because their log can be watched.
  [[nodiscard]] virtual std::shared_ptr<void> watch(std::function<void(const Batch&)> /*seen*/) { return nullptr; }
};

}  // namespace ph::port
