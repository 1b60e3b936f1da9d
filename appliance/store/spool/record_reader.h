// RecordReader: reads the records of a log for one target. After a read error it reads again, at growing intervals.
// Owned by a LogQueue, on the event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "base/time.h"
#include "port/loop.h"
#include "store/spool/segment_log.h"

namespace ph::spool {

class RecordReader {
 public:
  /// `again` runs when a failed read can be repeated.
  RecordReader(SegmentLog& log, port::Loop& loop, std::function<void()> again)
      : log_(log), loop_(loop), again_(std::move(again)), timer_(loop.make_timer()) {}

  /// Returns the record at `position`, until the next call; null at the end, or if it cannot be read now.
  /// `events_before`: events that precede the position, if they are known.
  const Record* peek(uint64_t position, std::optional<uint64_t> events_before, SegmentLog::Reach reach);
  /// Releases the memory of the last record.
  void release() { peeked_.reset(); }
  void reset();
  /// If the record at `position` could not be read for kUnreadableMax: moves to the next segment that can be read, and
  /// returns where it begins.
  std::optional<SegmentLog::Place> pass_unreadable(uint64_t position);

 private:
  SegmentLog& log_;
  port::Loop& loop_;
  std::function<void()> again_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<SegmentLog::Cursor> cursor_;
  std::optional<Record> peeked_;
  std::optional<Instant> unreadable_since_;  // the first of the reads that have failed since one succeeded
  Duration pause_{};
};

}  // namespace ph::spool
