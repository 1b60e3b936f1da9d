// SenderWindow: the batches from their offer until they are settled. They are covered by acknowledgements, cut if only
// a part is covered, and settled in order.
#pragma once

#include <string>
#include <vector>

#include "core/link/sender_hash.h"
#include "core/link/sender_parking.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"
#include "core/link/sender_strict.h"

namespace ph::link {

class SenderWindow {
 public:
  SenderWindow(SenderState& state, SenderPartitions& partitions, SenderParking& parking,
               SenderRangeOwners& range_owners, SenderSchedule& schedule)
      : state_(state), partitions_(partitions), parking_(parking), range_owners_(range_owners), schedule_(schedule) {}

  uint64_t unacked_events() const { return unacked_events_; }
  uint64_t unacked_bytes() const { return unacked_bytes_; }
  /// Returns the memory of the unacknowledged batches.
  size_t charged() const { return charged_; }
  void add_batch(SenderQueue& s, SenderBatch&& batch);
  /// Adds a batch that exceeds the maximum frame size block by block. A block that exceeds it alone is rejected here.
  void add_oversize(SenderQueue& s, const SenderBatch& batch);
  void release_waiting(SenderQueue& s);
  /// Records that a receiver has [first, last) on disk, and acknowledges the batches that are now covered.
  void cover(SenderQueue& s, uint64_t first, uint64_t last);
  /// Reports which part of a gap receivers have, before this run sends it. Its source counts the rest as dropped.
  void report_found(const OutboundBatch& b);
  void take_from_flight(OutboundBatch& b);
  void no_longer_pending(OutboundBatch& b);
  void make_pending(OutboundBatch& b);
  static uint64_t refused_events(const SenderQueue& s, const OutboundBatch& b);
  /// Replaces a pending batch by pieces of it. Pieces marked as acked are covered.
  void replace(OutboundBatch& b, std::vector<OutboundBatch>&& pieces);
  /// Numbers the batches from this position on again. Pieces have the ordinal of their original batch, but each can be
  /// a hole at a receiver.
  static void renumber(SenderQueue& s, uint64_t from);
  /// Joins neighbouring batches that one connection has acknowledged, which are one range at the receivers.
  void join_acknowledged(SenderQueue& s);
  /// Removes the pending batches from `from` on, which the source reads again later.
  void take_back(StreamId stream, uint64_t from);
  void note_reject(SenderQueue& s, const Reject& reject);
  void mark_dirty(SenderQueue& s);
  /// Reports the settled positions of all streams that have changed.
  void advance_changed();
  /// Returns the `settled` value for receivers.
  uint64_t settled_to_report(SenderQueue& s) const;
  /// Sends CLOSE on every connection, even if it was not used for the stream. A receiver deletes the stream when all
  /// connections of this node have sent it. A connection with a pending RESUME for the stream gets it after the
  /// response.
  void send_close(SenderQueue& s);
  void forget_batches(SenderQueue& s);
  void drop_stream(SenderQueue& s);

 private:
  void begin(OutboundBatch& b);
  OutboundBatch& add_run(SenderQueue& s, SenderBatch&& batch);
  void add_hashed(SenderQueue& s, SenderBatch&& batch);
  void wait_for_range_owner(OutboundBatch& b);
  void acknowledge(OutboundBatch& b);
  void uncount(const OutboundBatch& b);
  void change_pending(SenderQueue& s, const OutboundBatch& b, bool pending);
  void forget_maybe(OutboundBatch& b);
  void unfence(OutboundBatch& b);
  bool split(OutboundBatch& b);
  void report_reject(OutboundBatch& b, uint64_t first, uint64_t last, const std::string& reason);
  void advance(SenderQueue& s);

  SenderState& state_;
  SenderPartitions& partitions_;
  SenderParking& parking_;
  SenderRangeOwners& range_owners_;
  SenderSchedule& schedule_;
  std::vector<StreamId> dirty_;
  uint64_t unacked_events_ = 0;
  uint64_t unacked_bytes_ = 0;
  size_t charged_ = 0;
};

}  // namespace ph::link
