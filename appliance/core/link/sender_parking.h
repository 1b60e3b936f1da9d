// SenderParking: the streams that receivers hold (HOLD). Their pending bytes count apart from the window, and their
// source is offered to take them back, so that a held stream stops no other one.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "core/link/sender_state.h"

namespace ph::link {

class SenderParking {
 public:
  explicit SenderParking(SenderState& state) : state_(state) {}

  /// Returns the pending bytes of the streams that no receiver takes.
  size_t parked() const { return parked_; }
  /// Records a HOLD.
  void add_hold(ReceiverIndex r, SenderQueue& s, const std::string& reason);
  /// One receiver holds the stream no more.
  void remove_holder(SenderQueue& s);
  /// Removes the holds and the parked bytes of a stream that ends.
  void forget_holds(SenderQueue& s);
  /// Queues the stream for count_parked(), because its pending batches or the receivers that hold it may have changed.
  void look_at_parking(SenderQueue& s);
  /// Queues all held streams, because a receiver was connected or lost.
  void look_at_all_parking();
  /// Offers a source to take back all batches that have not left. One of its streams is renewed, and will be read
  /// again. The waiting lines of the younger files of that log would otherwise leave before it.
  void recall(SourceIndex source);
  void count_parked();
  bool check_parked(StreamId stream, uint64_t from);

 private:
  bool is_held(const SenderQueue& s) const;
  void park(SenderQueue& s);
  void release(SenderQueue& s);

  SenderState& state_;
  std::set<StreamId> held_streams_;
  size_t parked_ = 0;
  std::vector<StreamId> changed_;  // streams for the next count_parked()
};

}  // namespace ph::link
