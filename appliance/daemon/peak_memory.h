// PeakMemory: returns the freed memory of a burst to the system, such as that of the first scan of many files. It acts
// after each new peak. After a smaller burst it acts at most twice a minute, so a steady load does not fault its pages
// in again and again.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "io/process_memory.h"

namespace ph {

class PeakMemory {
 public:
  /// Call it each second.
  void sample() {
    const uint64_t resident = io::resident_bytes();
    steady_ = std::exchange(previous_, resident) + kNoise >= resident ? steady_ + 1 : 0;
    ++since_release_;
    const uint64_t base = since_release_ < kPauseSamples ? peak_ : after_release_;
    if (steady_ < kSteadySamples || resident < base + kStep || resident > kResidentMax) return;
    peak_ = std::max(peak_, resident);
    io::release_memory();
    after_release_ = io::resident_bytes();
    since_release_ = 0;
  }

 private:
  static constexpr uint64_t kSteadySamples = 3;
  static constexpr uint64_t kPauseSamples = 30;
  static constexpr uint64_t kNoise = 128 << 10;
  static constexpr uint64_t kStep = 2 << 20;
  static constexpr uint64_t kResidentMax = 64 << 20;  // the walk over a larger heap would stall the workers

  uint64_t previous_ = 0;
  uint64_t peak_ = 0;
  uint64_t after_release_ = 0;  // resident bytes
  uint64_t since_release_ = 0;  // samples
  uint64_t steady_ = 0;
};

}  // namespace ph
