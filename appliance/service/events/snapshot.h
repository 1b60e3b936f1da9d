// Snapshot: an immutable value that any thread reads without a lock while another thread replaces it. Each thread keeps
// the value that it used last, and takes the mutex once for each new value.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>

namespace ph::relay {

inline std::atomic<uint64_t> last_snapshot_id{0};

template <class T>
class Snapshot {
 public:
  void set(std::shared_ptr<const T> value) {
    const std::lock_guard lock(mutex_);
    value_ = std::move(value);
    version_.fetch_add(1, std::memory_order_release);
  }

  /// Returns null before the first set(). The value is valid until this thread calls get() of another Snapshot<T>, or
  /// of this one after a set().
  const T* get() const {
    struct Held {
      uint64_t owner = 0;
      uint64_t version = 0;
      std::shared_ptr<const T> value;
    };
    thread_local Held held;
    const uint64_t version = version_.load(std::memory_order_acquire);
    if (held.owner != id_ || held.version != version) {
      const std::lock_guard lock(mutex_);
      held = {id_, version, value_};
    }
    return held.value.get();
  }

 private:
  const uint64_t id_ = ++last_snapshot_id;  // identifies this object in the copies of the threads
  std::atomic<uint64_t> version_{0};
  mutable std::mutex mutex_;
  std::shared_ptr<const T> value_;
};

}  // namespace ph::relay
