// OutputSignals: the callbacks of the output that reads a LogSource. They are posted, so none runs inside a commit.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "base/guarded.h"
#include "base/ids.h"
#include "port/loop.h"

namespace ph::spool {

class OutputSignals {
 public:
  explicit OutputSignals(port::Loop& loop) : loop_(loop) {}
  void on_ready(port::Task ready) { ready_ = std::move(ready); }
  void on_closed(std::move_only_function<void(StreamId)> closed) { closed_ = std::move(closed); }

  /// `waiting`: next() had nothing.
  void set_waiting(bool waiting) { waiting_ = waiting; }
  void wake_if_waiting() {
    if (waiting_) wake();
  }
  /// Reports that next() may return events, at most once in a turn of the loop.
  void wake() {
    waiting_ = true;
    if (std::exchange(woken_, true)) return;
    loop_.post(guarded(token_, [this] {
      woken_ = false;
      if (ready_) ready_();
    }));
  }
  void closed(StreamId stream) {
    loop_.post(guarded(token_, [this, stream] {
      if (closed_) closed_(stream);
    }));
  }

 private:
  port::Loop& loop_;
  port::Task ready_;
  std::move_only_function<void(StreamId)> closed_;
  bool waiting_ = true;
  bool woken_ = false;
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::spool
