// SenderSchedule: the streams with pending batches that a receiver may take, in the order of their turns.
#pragma once

#include <cstddef>

#include "core/link/sender_hash.h"
#include "core/link/sender_state.h"

namespace ph::link {

class SenderSchedule {
 public:
  SenderSchedule(SenderState& state, SenderPartitions& partitions) : state_(state), partitions_(partitions) {}

  Turns& turns() { return turns_; }
  /// Returns the pending bytes of the streams that some receiver may take.
  size_t waiting() const { return waiting_; }
  void activate(SenderQueue& s);
  void activate_all();
  /// Removes a stream that ends.
  void unschedule(SenderQueue& s);
  /// Records whether the pending batches of the stream only wait for room at a receiver.
  void count_waiting(SenderQueue& s, bool counts);
  /// Adds the batch to the stream's pending bytes, or subtracts it.
  void count_pending(SenderQueue& s, const OutboundBatch& b, bool pending);

 private:
  Turns::Receivers takers_of(const SenderQueue& s) const;

  SenderState& state_;
  SenderPartitions& partitions_;
  Turns turns_;  // streams with pending batches that may be sendable
  size_t waiting_ = 0;
};

}  // namespace ph::link
