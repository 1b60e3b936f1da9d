// ReservedSequences: the sequences that targets may read before their records are synced. A power cut can remove such
// a record after a receiver has got it, and the receiver would drop the next event with its sequence. So the end of
// these sequences is durable first, and a start after a power cut skips to it with a filler: a gap record without
// events. Owned by a segment log.
//
// Store entry s/<log name>/reserved: the end and SegmentLogOptions::disk_run, each as a u64 key. An orderly stop
// removes it.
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

  /// Returns the end of the sequences that a power cut may have removed, given the entry of the last run.
  uint64_t maybe_lost_until(ByteView entry) const;

  /// Disk thread: returns true if the sequences below `end` are reserved. Otherwise adds a reservation to `entries`,
  /// which must be synced before the next call.
  bool covers(uint64_t end, port::WriteBatch& entries);
  /// Loop: a group has failed, so its reservation may be missing from the store.
  void group_failed();
  /// Loop: reserves no more. `entries` must be synced after the group that is being written.
  void release(port::WriteBatch& entries);

 private:
  const std::string key_;
  const uint64_t disk_run_;
  std::atomic<bool> permitted_;
  std::atomic<uint64_t> end_ = 0;
};

/// Returns the block of a filler for the positions [first, last).
Slice filler_block(uint64_t epoch, uint64_t first, uint64_t last);
/// Returns true if a receiver may have other events at some positions of the record.
bool is_filler(const Record& record);

}  // namespace ph::spool
