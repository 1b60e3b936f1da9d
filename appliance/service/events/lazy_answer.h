// LazyAnswer: carries one answer from any thread to a loop, and wakes that loop only if it has asked. An answer that is
// given first waits here, so it costs neither thread a system call.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <utility>

#include "port/loop.h"

namespace ph::relay {

template <class Value>
class LazyAnswer : public std::enable_shared_from_this<LazyAnswer<Value>> {
 public:
  /// `done` runs on the loop, when both give() and ask() have been called.
  LazyAnswer(port::Loop& loop, std::move_only_function<void(const Value&)> done)
      : loop_(loop), done_(std::move(done)) {}

  /// Any thread; once.
  void give(Value value) {
    value_ = std::move(value);
    if (one_has_come_.exchange(true)) loop_.post([self = this->shared_from_this()] { self->done_(self->value_); });
  }
  /// Loop; once. Runs `done` at once if the answer is here.
  void ask() {
    if (one_has_come_.exchange(true)) done_(value_);
  }

 private:
  port::Loop& loop_;
  std::move_only_function<void(const Value&)> done_;
  Value value_{};
  std::atomic<bool> one_has_come_ = false;  // the second call runs `done`
};

}  // namespace ph::relay
