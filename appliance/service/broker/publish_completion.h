// PublishCompletion: counts the places where messages of the event plane are not stored yet: workers, sessions and
// queues of slow clients. Consecutive messages share one. Threads: any.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

namespace ph::broker {

class PublishCompletion {
 public:
  explicit PublishCompletion(std::move_only_function<void()> done, bool paced = true)
      : paced_(paced), done_(std::move(done)) {}
  /// Returns false if it must not wait for room in the queue of a slow client.
  bool paced() const { return paced_; }
  void hold() { holds_.fetch_add(1, std::memory_order_relaxed); }
  /// Runs `done` with the last release. If a holder is destroyed without a release, `done` never runs: the message may
  /// be lost, and the event plane publishes it again.
  void release() {
    if (holds_.fetch_sub(1, std::memory_order_acq_rel) == 1) done_();
  }

 private:
  std::atomic<uint32_t> holds_{1};
  const bool paced_;
  std::move_only_function<void()> done_;
};

using PublishCompletionPtr = std::shared_ptr<PublishCompletion>;

}  // namespace ph::broker
