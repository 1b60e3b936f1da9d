// SegmentLog: the spool of one route: append-only segments of records, group commit, any number of cursors. The heads
// of segment_format.h and segment_batch.h describe the format byte by byte. Owned by the event plane's loop; flush()
// runs on the disk thread. Guarantees:
//   - a reader never sees past the durable end; a sequence is never used twice, also across an empty log and restarts;
//   - with `readable_unsynced`, that end includes records that no client waits for, up to a second before their sync
//     (reserved_sequences.h), and a cursor may ask for records that are not written yet (log_tail.h);
//   - after a crash, bytes behind the durable end are cut; below it nothing is ever cut: a damaged record is
//     quarantined with its bytes, counted, alarmed, and read as a gap;
//   - a read error is not damage: only a checksum that does not match bytes that were read, or a file that is missing
//     from a directory that is still there, is. Unreadable records stay in place, are reported and are read again;
//   - a failed write or sync abandons the segment file: the committed prefix stays, the group is reported as failed.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/metrics.h"
#include "base/random.h"
#include "base/result.h"
#include "base/time.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "store/commit/committer.h"
#include "store/spool/log_tail.h"

namespace ph::spool {

struct SegmentLogOptions {
  std::string name;       // route name; key prefix and folder name
  std::string directory;  // <data_dir>/spool/<name>
  uint64_t segment_bytes = 64ull << 20;
  commit::DiskReserve* reserve = nullptr;  // appends may not use its reserve; null: none
  std::function<void(ByteView block)> on_append{};
  /// Runs before a cursor passes the damaged records [first, last). An error holds the cursor, as a read error does.
  std::function<Result<>(uint64_t first, uint64_t last)> on_damaged{};
  bool readable_unsynced = false;  // the records of requests with commit::Sync::later
  bool write_may_wait = false;     // no target is held up if shown records are written only with their sync
  WallTime opened_at{};            // the time of a filler
  bool record_per_line = false;    // append() cuts blocks as event::cut_into_lines(), and returns the last sequence
  /// Returns a lower `segment_bytes` for the next group. Null: there is none.
  std::function<uint64_t()> segment_limit{};
};

struct SpoolStats {
  uint64_t bytes = 0;  // of segment files on disk
  uint64_t segments = 0;
  uint64_t first_sequence = 0;  // oldest kept
  uint64_t next_sequence = 0;   // behind the durable end
  uint64_t quarantined = 0;     // records, since the log was made
  uint64_t unrepaired = 0;      // of those, found since the latest repair
  uint64_t unreadable = 0;      // segments with a failed latest read
  std::string read_error;       // of the oldest of them

  using Self = SpoolStats;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(bytes, {"spool_bytes", "Size of the segment files."}),
      PH_METRIC(segments, {"spool_segments", "Segment files."}),
      PH_METRIC(first_sequence, {"spool_first_sequence", "Sequence number of the oldest record."}),
      PH_METRIC(next_sequence, {"spool_next_sequence", "Sequence number of the next record."}),
      PH_METRIC(quarantined, {"spool_records_quarantined_total", "Damaged records."}),
      PH_METRIC(unrepaired, {"spool_records_unrepaired", "Damaged records that no repair has set aside."}),
      PH_METRIC(unreadable, {"spool_segments_unreadable", "Segment files that cannot be read."}),
  };
};
static_assert(all_declared<SpoolStats>(sizeof(SpoolStats::read_error)));
class SegmentLog : public commit::Participant {
 public:
  /// Recovers: cuts behind the durable end (kept in the store as s/<name>/end), never below it. Errors: file.*,
  /// spool.newer_version.
  /// May sync: call it before the loop runs, or on the disk thread. Segments without an entry in the store (a wiped
  /// store) are scanned, whole records kept, and a new epoch begins. `random` is used in here only.
  static Result<std::unique_ptr<SegmentLog>> open(SegmentLogOptions options, port::Files& files,
                                                  port::KeyedStore& store, Random& random);
  ~SegmentLog() override = default;

  /// Appends to the pending group and gives the record's sequence. Not readable before the group is durable.
  /// Requires block.size() <= limits::kRecordMax. The caller then touches its Committer, or makes a request of it.
  virtual uint64_t append(Slice block, uint64_t events, WallTime accepted_at) = 0;
  /// Gives up the reserved sequences at an orderly end, so that the next start skips none. Commit `entries`.
  virtual void release_sequences(port::WriteBatch& entries) = 0;
  virtual LogTail& tail() = 0;
  /// Bytes of records that are appended and not durable yet.
  virtual uint64_t pending_bytes() const = 0;
  /// Sequence behind the last durable record.
  virtual uint64_t durable_end() const = 0;
  /// Returns the oldest sequence that was not released.
  virtual uint64_t first_sequence() const = 0;
  /// Events in all durable records since the log was made.
  virtual uint64_t durable_events() const = 0;
  /// Random; changes if the log's state in the store was lost.
  virtual uint64_t epoch() const = 0;
  virtual const std::string& name() const = 0;
  /// Runs `grown` on the loop after each group that became durable or has lost shown records, until the returned
  /// handle is gone.
  [[nodiscard]] virtual std::shared_ptr<void> watch(std::function<void()> grown) = 0;

  /// A position with the number of events before it.
  struct Place {
    uint64_t sequence = 0;
    uint64_t events_before = 0;
  };
  /// How far a cursor reads: to the durable end, or also the records that the tail shows.
  enum class Reach : uint8_t { written, shown };
  /// Reads forward from a sequence; keeps its place, so reading on is sequential. Several may exist.
  class Cursor {
   public:
    virtual ~Cursor() = default;
    /// Returns the record at the cursor and moves behind it; nullopt at the end. A read error leaves the cursor and the
    /// segment as they were: the caller tries again later.
    virtual Result<std::optional<Record>> next(Reach reach = Reach::written) = 0;
    /// After next() failed: moves to the next segment that can be read, and returns where it begins. The log keeps the
    /// passed records. nullopt: there is no such segment yet, and the cursor did not move; later records then begin a
    /// new one.
    virtual std::optional<Place> pass_unreadable() = 0;
    virtual uint64_t position() const = 0;
  };
  /// `events_before`: events that precede `sequence`; if the caller does not give them, the segment's header does.
  /// `end`: the cursor ends there instead of at the durable end.
  virtual std::unique_ptr<Cursor> read_from(uint64_t sequence, std::optional<uint64_t> events_before = {},
                                            std::optional<Place> end = {}) = 0;

  /// No target needs records below `sequence`, and this is durable. Deletes whole segments below it; damaged ones are
  /// renamed to <segment>.damaged, and the latest kDamagedKept of them are kept.
  virtual void release_below(uint64_t sequence) = 0;
  /// No target needs [first, last), although older records are needed, and this is durable. Deletes whole segments in
  /// it.
  virtual void release_range(uint64_t first, uint64_t last) = 0;
  /// Returns true if release_range() has covered [first, last), so that missing records there are no damage.
  virtual bool released(uint64_t first, uint64_t last) const = 0;
  virtual SpoolStats stats() const = 0;
  /// Bytes from `sequence` to the durable end, by segment sizes: for queued_bytes and quotas.
  virtual uint64_t bytes_from(uint64_t sequence) const = 0;
  /// Bytes of the segments that hold records of [first, last), as far as they are kept.
  virtual uint64_t bytes_in(uint64_t first, uint64_t last) const = 0;
  /// Counts bytes of segment files, durable, since the log was opened: with Record::end_byte an exact queue size.
  virtual uint64_t end_byte() const = 0;

  static constexpr size_t kDamagedKept = 16;
};

namespace errors {
inline constexpr ErrorCode newer_version{"spool.newer_version"};
inline constexpr ErrorCode damaged{"spool.damaged"};
inline constexpr ErrorCode unreadable{"spool.unreadable"};
inline constexpr ErrorCode full{"spool.full"};
}  // namespace errors

}  // namespace ph::spool
