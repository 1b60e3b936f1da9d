// SenderSchedule: the streams with pending batches that a receiver may take, in the order of their turns.
#pragma once

#include <cstddef>
#include <map>
#include <set>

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
  /// Lets the stream wait for room at this receiver alone, so that it has no turns in vain while others have room.
  void await_room(SenderQueue& s, ReceiverIndex r);
  /// Activates `follower` when `s` has fewer pending batches, or no taker.
  void follow(const SenderQueue& s, StreamId follower) { followers_[s.id].insert(follower); }
  /// Returns true if a ready receiver does not hold the stream.
  bool has_taker(const SenderQueue& s) const;
  /// Removes a stream that ends.
  void unschedule(SenderQueue& s);
  /// Records whether the pending batches of the stream only wait for room at a receiver.
  void count_waiting(SenderQueue& s, bool counts);
  /// Adds the batch to the stream's pending bytes, or subtracts it.
  void count_pending(SenderQueue& s, const OutboundBatch& b, bool pending);

 private:
  void activate_followers(const SenderQueue& s);
  Turns::Receivers takers_of(const SenderQueue& s) const;

  SenderState& state_;
  SenderPartitions& partitions_;
  Turns turns_;  // streams with pending batches that may be sendable
  size_t waiting_ = 0;
  std::map<StreamId, std::set<StreamId>> followers_;  // only of streams with pending batches
};

}  // namespace ph::link
