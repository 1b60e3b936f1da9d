// DistinctTimes: moves the own times of events by less than a millisecond, so that Loki keeps equal lines. Loki drops
// an entry with the time and the text of another one, which is also how it recognizes a retry. Pure.
//
// A shift therefore follows from the identity of its event, and is the same after a restart.
// - Each time of whole milliseconds is shifted, because an equal line may come in any later batch, or from another
// node.
// - A finer time is shifted only if a line repeats with it, in this batch or shortly before. All lines with that time
//   are then shifted, which keeps their order.
#pragma once

#include <cstdint>
#include <vector>

#include "core/http_output/outgoing.h"

namespace ph::post {

/// Returns positive nanoseconds that grow with the position of an event, until they wrap around: below a millisecond,
/// or below a second for an event without an own time.
uint32_t shift_of(const Outgoing& one);

class DistinctTimes {
 public:
  /// Sets Entry::shifts. Call it once for each batch.
  void assign(Batch& batch);

 private:
  /// A set of hashes, without an allocation for each.
  class Hashes {
   public:
    /// Empties the set, and makes room for `count` hashes.
    void reset(size_t count);
    bool has_room(size_t count) const { return (size_ + count) * 2 <= slots_.size(); }
    bool contains(uint64_t hash) const { return size_ > 0 && slots_[slot_of(hash)] != 0; }
    /// Returns false if the set has the hash already.
    bool insert(uint64_t hash);

   private:
    size_t slot_of(uint64_t hash) const;
    std::vector<uint64_t> slots_;
    size_t size_ = 0;
  };
  /// Returns false if an earlier event has taken this time for the same text.
  bool claim(const Outgoing& one, uint32_t shift);

  Hashes recent_, older_;
  Hashes repeated_times_;  // of the present batch
};

}  // namespace ph::post
