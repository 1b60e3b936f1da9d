#include "core/bridge/pace.h"

#include <algorithm>
#include <utility>

namespace ph::bridge {
namespace {

/// A timer cannot separate the messages of a high rate, so those of this time are sent together.
constexpr Duration kTogether = 4ms;
constexpr uint64_t kHighRate = 1s / kTogether;

Duration wait_for(const RateBucket& bucket, uint64_t per_second, Instant now) {
  const Duration excess = bucket.excess(now);
  return per_second > kHighRate && excess <= kTogether ? Duration::zero() : excess;
}

}  // namespace

Instant Pace::due(Instant now) const {
  if (rate_.per_second == 0) return Instant::max();
  const Duration configured = rate_.per_second ? wait_for(configured_, *rate_.per_second, now) : Duration::zero();
  return now + std::max(configured, wait_for(limited_, learned_, now));
}

void Pace::sent(size_t bytes, Instant now) {
  configured_.take(rate_.messages ? 1 : bytes, rate_.per_second.value_or(0), now);
  limited_.take(1, learned(now), now);
}

void Pace::acknowledged(Instant now) {
  if (window_ != SIZE_MAX) ++window_;
  if (now - second_ >= 1s) {
    second_ = now;
    in_second_ = 0;
  }
  in_busiest_second_ = std::max(in_busiest_second_, ++in_second_);
}

/// The busiest second can contain a burst that the broker allows in addition to its rate, so a second loss lowers the
/// rate by more than the first one.
void Pace::exceeded(Instant now) {
  if (in_busiest_second_ < kLearnedMin) return;
  const uint64_t seen = std::exchange(in_busiest_second_, 0);
  in_second_ = 0;
  const uint64_t before = learned(now);
  learned_ = std::max(kLearnedMin, before == 0 ? seen * 85 / 100 : std::min(seen, before) * 55 / 100);
  learned_until_ = now + kLearnedFor;
}

}  // namespace ph::bridge
