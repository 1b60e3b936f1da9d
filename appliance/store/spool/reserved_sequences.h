// ReservedSequences: the sequences that targets may read before their records are synced. A crash or a power cut can
// remove such a record after a receiver has got it, and the receiver would drop the next event with its sequence. So
// the end of these sequences is durable first, and the next start skips to it with a filler: a gap record without
// events. Owned by a segment log.
//
// Store entry s/<log name>/reserved: the end as a u64 key; further bytes are ignored. An orderly stop removes it.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>

#include "store/spool/segment_log.h"

namespace ph::spool {

class ReservedSequences {
 public:
  static constexpr uint64_t kAhead = 1 << 16;

  explicit ReservedSequences(const SegmentLogOptions& options);
  const std::string& key() const { return key_; }

  /// Returns the end of the sequences that the last run has reserved in `entry`.
  static uint64_t end_of(ByteView entry);

  /// Disk thread: returns true if the sequences below `end` are reserved. Otherwise adds a reservation to `entries`,
  /// which must be synced before the next call.
  bool covers(uint64_t end, port::WriteBatch& entries);
  /// Loop: after a failure, the group's reservation may be missing from the store.
  void group_ended(bool written);
  /// Loop: returns the end of the sequences whose reservation is durable.
  uint64_t synced_end() const { return permitted_ ? synced_end_ : 0; }
  /// Loop: reserves no more. `entries` must be synced after the group that is being written.
  void release(port::WriteBatch& entries);

 private:
  const std::string key_;
  std::atomic<bool> permitted_;
  std::atomic<uint64_t> end_ = 0;
  uint64_t synced_end_ = 0;
};

/// Returns the block of a filler for the positions [first, last).
Slice filler_block(uint64_t epoch, uint64_t first, uint64_t last);
/// Returns true if a receiver may have other events at some positions of the record.
bool is_filler(const Record& record);

}  // namespace ph::spool
