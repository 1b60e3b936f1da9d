// Pump: runs the work of an output in a later turn of the loop, once for any number of requests.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>

#include "base/guarded.h"
#include "port/loop.h"

namespace ph::relay {

class Pump {
 public:
  Pump(port::Loop& loop, std::function<void()> work) : loop_(loop), work_(std::move(work)) {}

  void start() {
    running_ = true;
    soon();
  }
  /// Returns false if it was not running.
  bool stop() {
    timer_->cancel();
    return std::exchange(running_, false);
  }
  void soon() {
    if (!running_ || std::exchange(posted_, true)) return;
    loop_.post(guarded(token_, [this] {
      posted_ = false;
      if (running_) work_();
    }));
  }
  /// Replaces the time of the last call. Instant::max(): never.
  void at(Instant due) {
    if (due == Instant::max()) return timer_->cancel();
    timer_->start(std::max(due - loop_.now(), Duration::zero()), [this] { soon(); });
  }

 private:
  port::Loop& loop_;
  const std::function<void()> work_;
  const std::unique_ptr<port::Timer> timer_ = loop_.make_timer();
  bool running_ = false;
  bool posted_ = false;
  const std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::relay
