// PublisherSchedule: the time for which the PUBACK of a publisher that waits for it can be late without slowing that
// publisher down. Pure; a part of PublisherPace.
//
// A device publishes every 50 ms, and waits for each PUBACK. If it gets that at once, it pauses until its next turn,
// and each message has had a sync of its own. It would publish at the same times if the PUBACK came after 37 ms. But a
// device that sleeps for 50 ms after each PUBACK would lose 40 % of its rate. One late answer tells them apart: the
// first device then sends at once, and the second one still sleeps.
//
// So the wait is three quarters of the period, less the time of a sync and of the reaction to a late answer. It applies
// only to a message that keeps the period: a publisher that catches up, or changes its habit, is answered at once.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

#include "base/time.h"

namespace ph::session {

class PublisherSchedule {
 public:
  void on_message(Instant now) {
    if (messages_++ == 0) first_ = now;
    if (is_near(now - last_, interval_)) ++steady_;
    interval_ = now - std::exchange(last_, now);
  }

  /// Call it after a late answer, before the next on_message(). `needed` is the time of the sync and of the reaction.
  void on_late_answer(Duration latency, Duration needed) {
    if (messages_ < kMessagesMin) return;
    const Duration period = (last_ - first_) / (messages_ - 1), most = period * 3 / 4;
    // The sync of another client can end the delay before the next turn. The publisher then seems to need more time
    // than it does, so only a delay that has held it up can shorten the wait.
    const bool held_up = latency > period, known = is_near(period, period_);
    wait_ = known && !held_up ? std::clamp(wait_, most - needed, most) : most - needed;
    if (2 * steady_ < messages_) wait_ = {};  // its pauses are random
    has_waited_ = held_up || (known && has_waited_);
    period_ = period;
    messages_ = steady_ = 0;
  }

  /// Returns the wait for the last message.
  Duration wait() const { return wait_ >= kWaitMin && is_near(interval_, period_) ? wait_ : Duration(); }
  /// Returns true if a further late answer would only hold the publisher up.
  bool is_known() const { return has_waited_ && wait() > Duration(); }

 private:
  static constexpr uint32_t kMessagesMin = 8;  // to show a period
  /// A shorter wait is within the noise of a publisher without a pause.
  static constexpr Duration kWaitMin = std::chrono::milliseconds(2);

  static bool is_near(Duration a, Duration b) { return std::chrono::abs(a - b) <= b / 5; }

  Instant last_{};
  Duration interval_{};  // before the last message
  // Since the last late answer:
  Instant first_{};
  uint32_t messages_ = 0;
  uint32_t steady_ = 0;  // with about the interval of their predecessor
  // From the late answers:
  bool has_waited_ = false;
  Duration period_{};
  Duration wait_{};
};

}  // namespace ph::session
