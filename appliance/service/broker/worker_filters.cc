#include "service/broker/worker_filters.h"

#include <thread>

namespace ph::broker {

// Each side raises its flag before it reads that of the other side. These accesses must be sequentially consistent, or
// both could miss the other's flag.

void WorkerFilters::set(uint32_t worker, ByteView filter, const Workers& to) {
  const std::lock_guard lock(mutex_);
  changing_ = true;
  for (const Reader& reader : readers_)
    while (reader.searching) std::this_thread::yield();
  const uint64_t bit = uint64_t{1} << worker;
  const auto place = index_.insert(filter);
  for (const auto mask : {&Workers::subscribed, &Workers::durable, &Workers::grouped})
    place.value.*mask = (place.value.*mask & ~bit) | (to.*mask & bit);
  index_.release(place.node);
  changing_.store(false, std::memory_order_release);
}

WorkerFilters::Workers WorkerFilters::match(uint32_t worker, ByteView topic) {
  std::atomic<bool>& searching = readers_[worker].searching;
  searching = true;
  if (changing_) [[unlikely]] {
    searching = false;
    const std::lock_guard lock(mutex_);
    searching = true;
  }
  Workers out;
  index_.match(topic, [&](const Workers& found) {
    out.subscribed |= found.subscribed;
    out.durable |= found.durable;
    out.grouped |= found.grouped;
  });
  searching.store(false, std::memory_order_release);
  return out;
}

}  // namespace ph::broker
