// SenderRangeOwners, for strict: the only receiver that may publish each staged range. So each event is published once,
// even if receivers are lost.
//
//   EVENTS with an attempt   the receiver stages the batch: durable, but in no output file
//   ACK.staged               it is staged. The sender records this receiver as the only owner of these positions (Own)
//   owned()                  the record is on disk: DECIDE publish goes to the owner; it responds with ACK.accepted
//
// If a receiver is lost before Own was recorded, its batches go elsewhere at once. If it lists them as staged in a
// later RESUMED, they are discarded. The sender waits for a lost owner, because it may have published the range. When
// the owner returns, it has published it (accepted), still has it staged (DECIDE is sent again), or has neither; then
// no receiver has published it.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "core/link/sender_state.h"

namespace ph::link {

class SenderRangeOwners {
 public:
  explicit SenderRangeOwners(SenderState& state)
      : state_(state), attempt_base_(state.options.strict ? state.random.next() >> 2 : 0) {}

  /// Gets each stream in which batches wait for an owner that was given up.
  using Freed = std::function<void(SenderQueue&)>;

  uint64_t given_up() const { return given_up_batches_; }
  /// Loads the range owners of an earlier run. No event of their ranges is sent before they have reported the state.
  void load_range_owners(SenderQueue& s, const SenderStream& stream);
  /// The time for owners that are no longer configured begins.
  void start_waiting();
  /// Cuts a batch at the ends of ranges with an owner. An earlier run may have cut batches elsewhere, and only the
  /// parts with an owner have to wait; otherwise later events would pass them.
  static std::vector<SenderBatch> parts_by_range_owner(const SenderQueue& s, SenderBatch&& batch);
  /// Returns the number under which a receiver stages a batch in flight; 0 without strict.
  uint64_t attempt_of(const OutboundBatch& b) const;
  void staged(ReceiverIndex r, SenderQueue& s, uint64_t attempt);
  /// The record of Own is on disk. Returns false if its range has another owner meanwhile, or none.
  bool recorded(StreamId stream, uint64_t first, uint64_t attempt);
  void discard(ReceiverIndex r, StreamId stream, uint64_t attempt);
  void flush_decisions();
  /// Sends DECIDE for all ranges of the receiver, after it has answered RESUME for all of its streams.
  void publish_owned(ReceiverIndex r);
  void remove_range_owners(SenderQueue& s);
  static bool has_range_owner(const SenderQueue& s, uint64_t first, uint64_t last);
  static bool publishes(const OutboundBatch& b, ReceiverIndex r);
  /// Removes the owners of acknowledged ranges.
  void settle_range_owners(SenderQueue& s);
  void resume_owned(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported);
  void lose_range_owners(ReceiverIndex r);
  void give_up_overdue(const Freed& freed);
  /// Stops waiting for the receivers at this address that are away. Returns the number of ranges.
  uint64_t give_up_at(const std::string& address, const Freed& freed);
  std::vector<AwayOwner> list_away() const;
  uint64_t count_stranded() const;

 private:
  void publish(SenderQueue& s, RangeOwner& range_owner);
  std::map<uint64_t, RangeOwner>::iterator remove_range_owner(SenderQueue& s,
                                                              std::map<uint64_t, RangeOwner>::iterator it);
  bool is_away(ReceiverIndex r) const;
  uint64_t give_up_if(const std::function<bool(const RangeOwner&)>& gone, const Freed& freed);

  SenderState& state_;
  const uint64_t attempt_base_;  // attempt = base + flight; random, so that runs do not share numbers
  Instant started_at_{};
  std::map<std::pair<ReceiverIndex, StreamId>, Decide> decisions_;  // of the current input
  uint64_t given_up_batches_ = 0;
};

}  // namespace ph::link
