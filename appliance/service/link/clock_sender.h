// ClockSender: decides when one connection of an upstream sends CLOCK, with which the receiver converts the publish
// times of messages (sender_clock.h). Event plane's loop.
#pragma once

#include "base/elapsed_clock.h"
#include "codec/link/clock_frame.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::relay {

class ClockSender {
 public:
  static constexpr Duration kInterval = std::chrono::hours(1);  // two clocks drift apart by less than a second in it

  /// Without `clock`, nothing is sent.
  ClockSender(const ElapsedClock* clock, const port::Loop& loop) : clock_(clock), loop_(loop) {}

  /// Makes the next CLOCK due at once.
  void repeat() { due_ = Instant::min(); }
  /// Call it only with other traffic, so that it wakes no idle link.
  void send_if_due(port::Connection& connection) {
    if (!clock_ || loop_.now() < due_) return;
    due_ = loop_.now() + kInterval;
    connection.send_copy(link::encode_clock(clock_->at(loop_.exact_now())));
  }

 private:
  const ElapsedClock* const clock_;
  const port::Loop& loop_;
  Instant due_ = Instant::min();
};

}  // namespace ph::relay
