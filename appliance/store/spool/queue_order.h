// QueueOrder: makes the queue of a route wait for the queues that were moved to it (handover.h). Their events are
// older, so if both took turns, the rename of a route would reorder each publisher's messages. Parked events of a moved
// queue hold up only their own destination. Event plane's loop.
#pragma once

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "port/event_source.h"

namespace ph::spool {

class QueueOrder {
 public:
  /// `wake` runs when a queue that this one waits for has advanced.
  QueueOrder(const port::EventSource& source, std::function<void()> wake) : source_(source), wake_(std::move(wake)) {}

  /// Makes `later` wait for this queue. Call it before either is read.
  void precede(QueueOrder& later) {
    PH_ASSERT(!later_ && &later != this, "a moved queue has one successor");
    later_ = &later;
    later.earlier_.push_back(this);
  }
  /// Call when the cursor has moved. `unparked` has the events of this queue that are not parked. They count
  /// until they are acknowledged: one that is only handed out may be repeated after those of the later queue.
  void advanced(const port::EventSource& unparked) {
    if (!later_) return;
    drained_ = drained_ || unparked.counters().queued == 0;
    if (drained_) later_->wake_();
  }

  bool waits() const { return !std::ranges::all_of(earlier_, &QueueOrder::drained_); }
  /// Returns the parked events of a moved queue.
  std::optional<port::ParkedQueue> parked_before(const std::string& destination) const {
    for (const QueueOrder* earlier : earlier_)
      if (const auto parked = earlier->source_.parked(destination); parked && parked->bytes > 0) return parked;
    return std::nullopt;
  }

 private:
  const port::EventSource& source_;
  std::function<void()> wake_;
  QueueOrder* later_ = nullptr;
  std::vector<const QueueOrder*> earlier_;
  bool drained_ = false;
};

}  // namespace ph::spool
