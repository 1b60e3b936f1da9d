// HybridClock: stamps that order CONNECTs and retained messages over all nodes. A stamp is greater than each one that
// the node has made or observed, and otherwise follows the wall clock.
//
//   bits 20-63  milliseconds since 1970      bits 6-19  counter      bits 0-5  rank of the node's name in the cluster
//
// Threads: any.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "base/time.h"

namespace ph::cluster {

class HybridClock {
 public:
  static constexpr auto kAheadMax = std::chrono::minutes(30);  // two clocks may each be wrong by ten minutes

  void set_rank(uint32_t rank) { rank_ = rank; }

  /// Returns the lowest stamp of a time.
  static uint64_t at(WallTime time) { return static_cast<uint64_t>(std::max<int64_t>(0, to_unix_ms(time))) << 20; }
  /// Returns the next stamp of this node after `stamp`, without advancing the clock.
  uint64_t after(uint64_t stamp) const { return (stamp | kRankMask) + 1 + rank_; }
  /// Converts the version of a retained message from before the node joined a cluster. Other stamps stay unchanged.
  uint64_t adopt(uint64_t version) const { return version >= kAdopted ? version : kAdopted | version << 6 | rank_; }

  uint64_t next(WallTime now) {
    uint64_t seen = last(), stamp = 0;
    do {
      stamp = after(std::max(seen, at(now)));
    } while (!last_.compare_exchange_weak(seen, stamp, std::memory_order_relaxed));
    return stamp;
  }
  /// Advances the clock to a stamp of another node or of the disk. Returns false, and ignores the stamp, if it is too
  /// far ahead.
  bool observe(uint64_t stamp, WallTime now) {
    if (stamp > std::max({at(now + kAheadMax), last(), 2 * kFirst})) return false;
    for (uint64_t seen = last(); seen < stamp && !last_.compare_exchange_weak(seen, stamp);) {
    }
    return true;
  }
  uint64_t last() const { return last_.load(std::memory_order_relaxed); }

 private:
  static constexpr uint64_t kRankMask = 63;
  static constexpr uint64_t kAdopted = uint64_t{1} << 50;
  static constexpr uint64_t kFirst = 2 * kAdopted;  // also if the wall clock begins at 1970

  std::atomic<uint64_t> last_{kFirst};
  std::atomic<uint32_t> rank_{0};
};

}  // namespace ph::cluster
