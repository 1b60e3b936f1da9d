#include "service/broker/overload.h"

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "base/log.h"

namespace ph::broker {
namespace {

constexpr size_t kLargeConnectionBytes = 64UL * 1024;       // a connection with less is never closed for its memory
constexpr uint64_t kGrowthBytesPerMs = 4ULL * 1024 * 1024;  // more than a worker can receive
constexpr Duration kMemoryStepMin = 2ms;
constexpr int kReleaseTimeShare = 20;  // a worker spends at most 1/20 of its time on returning memory

}  // namespace

void OverloadMonitor::start() {
  const OverloadOptions& options = context_.options.overload;
  if (options.resident_max == 0 && options.lag_max == Duration::zero()) return;
  const uint64_t resident = measure_memory();
  const bool memory_short = resident > options.short_above();
  if (probe_.look(context_.loop.now(), options.lag_max, memory_short)) {
    context_.counters.overloads.add();
    log_warn("broker_overloaded", {{"worker", context_.index}, {"memory_short", memory_short}});
  }
  context_.overloaded = probe_.overloaded();
  context_.memory_full = resident > options.full_above();
  if (memory_short) close_largest(resident - options.short_above() + options.resident_max / 16);
  timer_->start(next_step(resident), [this] { start(); });
}

void OverloadMonitor::restart() {
  stop();
  context_.overloaded = context_.memory_full = false;
  start();
}

/// Returns the resident memory of the process; 0 without a limit. Freed memory stays resident until it is returned to
/// the system, so an overload would not end without this step.
uint64_t OverloadMonitor::measure_memory() {
  const OverloadOptions& options = context_.options.overload;
  if (options.resident_max == 0) return 0;
  const uint64_t resident = options.resident_bytes();
  const Instant began = context_.loop.exact_now();
  if (resident <= options.short_above() || began < release_at_) return resident;
  options.release_memory();
  release_at_ = began + (context_.loop.exact_now() - began) * kReleaseTimeShare;
  return options.resident_bytes();
}

/// Closes the connections that occupy the most memory, until their sum reaches `bytes`.
void OverloadMonitor::close_largest(uint64_t bytes) {
  std::vector<std::pair<size_t, uint64_t>> large;  // bytes and id
  for (const auto& [id, connection] : connections_.all())
    if (const size_t size = connection->memory_bytes(); size >= kLargeConnectionBytes) large.emplace_back(size, id);
  std::ranges::sort(large, std::greater());
  for (const auto& [size, id] : large) {
    ClientConnection* const connection = connections_.find(id);
    if (!connection) continue;
    context_.counters.closed_for_memory.add();
    connection->abort();
    release_at_ = {};
    if (size >= bytes) return;
    bytes -= size;
  }
}

/// Returns a time in which the process cannot use up its remaining memory. The minimum grows with the cost of
/// close_largest().
Duration OverloadMonitor::next_step(uint64_t resident) const {
  const uint64_t limit = context_.options.overload.resident_max;
  if (limit == 0) return LoadProbe::kStep;
  const Duration lasts = std::chrono::milliseconds((limit - std::min(limit, resident)) / kGrowthBytesPerMs);
  const Duration least = kMemoryStepMin + std::chrono::microseconds(connections_.all().size());
  return std::min(LoadProbe::kStep, std::max(least, lasts));
}

}  // namespace ph::broker
