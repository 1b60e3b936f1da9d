// LogTail: the latest records of a segment log, in memory. Cursors read there, so only a backlog comes from files.
// Owned by the log, on the event plane's loop; the disk thread only reads writing().
//
//   kept_from     written end          shown end            next
//       | written runs | the run being written | the open run |
//
// A run has the records of one group commit. Targets that can recognize a repeat may get a record before it is written:
// it is then *shown*. If its write fails, it is *lost*, as in a power cut. Nobody was promised it, and its sequence is
// never used again.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/time.h"
#include "base/watchers.h"

namespace ph::spool {

/// A record for a cursor: an encoded block and its number of events. It covers the positions [first, sequence], which
/// are more than one if sequences belonged to a failed group, or if several records are lost.
struct Record {
  uint64_t first = 0;
  uint64_t sequence = 0;  // the last position that it stands for
  uint64_t events = 0;
  uint64_t events_before = 0;  // events in everything before it, since the log was made
  WallTime accepted_at{};
  Slice block;            // encoded block; a gap block (topic "damaged") where the record was damaged
  uint64_t bytes = 0;     // size on disk; 0 if damaged or unwritten
  uint64_t end_byte = 0;  // SegmentLog::end_byte() as it was when this record was the last one; 0 if unwritten
  bool damaged = false;
  bool released = false;   // with `damaged`: no fault; the log deleted the records while the route lacked this target
  bool unwritten = false;  // it is only shown
};

class LogTail {
 public:
  static constexpr uint64_t kWrittenBytesMax = uint64_t{4} << 20;  // then slower cursors read the files

  /// The place of a written record: Record::bytes and Record::end_byte.
  struct Extent {
    uint64_t bytes = 0;
    uint64_t end_byte = 0;
  };
  struct Row {
    uint64_t events = 0;
    uint64_t events_before = 0;  // within its run
    WallTime accepted_at{};
    Slice block;
  };
  /// Row i has the sequence `first + i`.
  struct Run {
    uint64_t first = 0;
    uint64_t events_before = 0;
    uint64_t events = 0;
    uint64_t bytes = 0;  // of its blocks
    std::vector<Row> rows{};
    std::vector<Extent> extents{};  // one for each row, once it is written
    uint64_t end() const { return first + rows.size(); }
  };

  /// The log has `events` below its end. The first record gets the sequence `next`.
  LogTail(uint64_t end, uint64_t events, uint64_t next);

  // --- writing
  uint64_t next() const { return open_.end(); }
  /// Requires that no record waits for its write.
  void skip_to(uint64_t sequence);
  /// Returns the sequence of the record.
  uint64_t append(Slice block, uint64_t events, WallTime accepted_at);
  /// Returns the size of the blocks that are not written yet.
  uint64_t pending_bytes() const { return writing_.bytes + open_.bytes; }
  /// Closes the open run. It is writing() until written() or failed().
  void begin_write();
  const Run& writing() const { return writing_; }
  void written(std::vector<Extent> extents);
  /// Returns true if shown records are lost.
  bool failed();
  /// Drops the open run, because its group fails together with the one that is being written.
  void drop_open();

  // --- showing
  /// Shows the present records, as far as they are below `limit`. If a hidden one is not written yet, they follow it.
  void show(uint64_t limit);
  /// Hides the present records that are not shown, until they are written.
  void hide() { hidden_end_ = next(); }
  /// Runs `shown` when further records are shown, until the handle is destroyed.
  [[nodiscard]] std::shared_ptr<void> watch(std::function<void()> shown) { return watchers_.add(std::move(shown)); }
  /// Returns the end of all positions that a target may have got.
  uint64_t shown_end() const { return std::max(shown_end_, written_end_); }
  /// Returns the position below which each record is written, or lost.
  uint64_t decided_end() const { return std::max(lost_end_, written_end_); }

  // --- reading
  /// Returns true if no file is needed to read from this position on.
  bool has(uint64_t position) const { return position >= kept_from_; }
  /// Returns the record at a position that it has(); nullopt if there is none below `end`.
  std::optional<Record> record_at(uint64_t position, uint64_t end) const;
  /// Frees the written runs below `position`, and the oldest ones above kWrittenBytesMax.
  void free_below(uint64_t position);

 private:
  void reveal();

  std::deque<Run> written_;
  Run writing_;
  Run open_;
  uint64_t written_bytes_ = 0;  // memory of written_
  uint64_t kept_from_;
  uint64_t written_end_;
  uint64_t shown_end_ = 0;
  uint64_t lost_end_ = 0;
  uint64_t hidden_end_ = 0;
  uint64_t wanted_end_ = 0;  // of show()
  Watchers<> watchers_;
};

}  // namespace ph::spool
