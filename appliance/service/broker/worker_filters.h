// WorkerFilters: maps each topic filter of a node to the workers with subscriptions to it. All workers share it, and a
// change is visible to all when its call returns. See docs/routes.md.
//
// Threads: any. Each PUBLISH searches the index, so a search writes no memory that other searches use: it raises a flag
// of its worker. A change takes the mutex, diverts new searches to it, and waits for those that have begun.
#pragma once

#include <atomic>
#include <mutex>
#include <vector>

#include "core/mqtt_topics/filter_index.h"

namespace ph::broker {

class WorkerFilters {
 public:
  /// Masks of workers.
  struct Workers {
    uint64_t subscribed = 0;
    uint64_t durable = 0;  // with subscriptions of durable sessions
    uint64_t grouped = 0;  // with shared groups
    bool empty() const { return (subscribed | durable | grouped) == 0; }
  };

  explicit WorkerFilters(size_t workers) : readers_(workers) {}

  /// Sets the bit of the worker in each mask of the filter to its value in `to`.
  void set(uint32_t worker, ByteView filter, const Workers& to);
  /// Returns the union over the filters that the topic matches. Thread: that of `worker`.
  Workers match(uint32_t worker, ByteView topic);
  /// Returns visit(index), which must not change the index. Changes wait meanwhile.
  template <class Visit>
  auto read(const Visit& visit) {
    const std::lock_guard lock(mutex_);
    return visit(index_);
  }

 private:
  static constexpr size_t kCacheLine = 64;
  struct alignas(kCacheLine) Reader {
    std::atomic<bool> searching{false};
  };

  std::vector<Reader> readers_;  // by worker
  std::atomic<bool> changing_{false};
  topics::FilterIndex<Workers> index_;
  std::mutex mutex_;
};

}  // namespace ph::broker
