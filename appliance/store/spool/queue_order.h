// QueueOrder: makes the queue of a route wait for the queues that were moved to it (handover.h). Their events are
// older, so if both took turns, the rename of a route would reorder each publisher's messages. Event plane's loop.
#pragma once

#include <cstddef>
#include <functional>
#include <utility>

#include "base/result.h"

namespace ph::spool {

class QueueOrder {
 public:
  /// `wake` runs when a queue that this one has waited for is drained.
  explicit QueueOrder(std::function<void()> wake) : wake_(std::move(wake)) {}

  /// Makes `later` wait for drained(). Call it before either queue is read.
  void precede(QueueOrder& later) {
    PH_ASSERT(!later_ && &later != this, "a moved queue has one successor");
    later_ = &later;
    ++later.earlier_;
  }
  bool waits() const { return earlier_ > 0; }
  /// This queue has returned all its events.
  void drained() {
    if (!later_) return;
    --later_->earlier_;
    std::exchange(later_, nullptr)->wake_();
  }

 private:
  std::function<void()> wake_;
  QueueOrder* later_ = nullptr;
  size_t earlier_ = 0;
};

}  // namespace ph::spool
