// DiskForecast: predicts when the free blocks, or the free inodes, of a file system are used up. Pure.
//
// It watches four intervals on each of several time scales, and looks further ahead on the longer ones. Only a decline
// in three of the four counts, so one large file raises no alarm, and one quiet interval ends none.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"

namespace ph::commit {

class DiskForecast {
 public:
  /// Call it at least every few seconds.
  void sample(Instant now, uint64_t available);
  /// Returns the time until nothing is available, if that is near enough for an alarm.
  std::optional<Duration> time_left() const { return left_; }

 private:
  struct Scale {
    Duration interval;
    Duration horizon;
    Instant sampled = {};
    std::vector<uint64_t> samples = {};  // oldest first
  };
  static double decline(const Scale& scale);

  std::array<Scale, 5> scales_{{{10s, 10min}, {1min, 1h}, {15min, 3 * 24h}, {6h, 7 * 24h}, {24h, 7 * 24h}}};
  std::optional<Duration> left_;
};

}  // namespace ph::commit
