#include "store/commit/disk_forecast.h"

#include <algorithm>

namespace ph::commit {
namespace {

constexpr size_t kIntervals = 4;
constexpr double kHysteresis = 1.5;  // of the horizon

}  // namespace

/// Returns the use per interval; 0 or less if there is no steady one.
double DiskForecast::decline(const Scale& scale) {
  if (scale.samples.size() <= kIntervals) return 0;
  const auto used = [&scale](size_t from, size_t to) {
    return static_cast<double>(static_cast<int64_t>(scale.samples[from] - scale.samples[to]));
  };
  std::array<double, kIntervals> each{};
  for (size_t i = 0; i < kIntervals; ++i) each[i] = used(i, i + 1);
  std::ranges::sort(each);
  return std::min(each[1], used(0, kIntervals) / kIntervals);
}

void DiskForecast::sample(Instant now, uint64_t available) {
  const double reach = left_ ? kHysteresis : 1;
  left_.reset();
  for (Scale& scale : scales_) {
    if (scale.samples.empty() || now - scale.sampled >= scale.interval) {
      if (scale.samples.size() > kIntervals) scale.samples.erase(scale.samples.begin());
      scale.samples.push_back(available);
      scale.sampled = now;
    }
    const double rate = decline(scale);
    if (rate <= 0) continue;
    const auto left = scale.interval * (static_cast<double>(available) / rate);
    if (left < scale.horizon * reach && (!left_ || left < *left_)) left_ = std::chrono::duration_cast<Duration>(left);
  }
}

}  // namespace ph::commit
