// Drain: estimates the time until a queue is empty, from its decrease since its peak in the last minute. The owner of
// the queue takes the samples. They are in memory only, so a node that has just started has no estimate.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "base/time.h"

namespace ph::admin {

class Drain {
 public:
  static constexpr Duration kWindow = 60s;
  static constexpr Duration kPeakAgeMin = 6s;  // a younger peak may be one of many in a queue that grows

  /// `backlog`: bytes that wait now.
  void note(uint64_t backlog, Instant now);
  /// Seconds until nothing waits; 0: nothing does. nullopt: not known yet, or it does not become less.
  std::optional<double> seconds() const;

 private:
  struct Sample {
    Instant at;
    uint64_t backlog = 0;
  };
  std::deque<Sample> samples_;  // oldest first
};

}  // namespace ph::admin
