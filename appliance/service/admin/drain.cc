#include "service/admin/drain.h"

#include <algorithm>

namespace ph::admin {

void Drain::note(uint64_t backlog, Instant now) {
  // The rate of an earlier queue does not apply to the next one.
  if (!samples_.empty() && samples_.back().backlog == 0) samples_.clear();
  samples_.push_back({now, backlog});
  while (now - samples_.front().at > kWindow) samples_.pop_front();
}

std::optional<double> Drain::seconds() const {
  if (samples_.empty()) return std::nullopt;
  const Sample& last = samples_.back();
  if (last.backlog == 0) return 0;
  const Sample& peak = *std::ranges::max_element(samples_, {}, &Sample::backlog);
  const Sample& from = last.at - peak.at >= kPeakAgeMin ? peak : samples_.front();
  if (from.backlog <= last.backlog) return std::nullopt;
  return static_cast<double>(last.backlog) / static_cast<double>(from.backlog - last.backlog) *
         std::chrono::duration<double>(last.at - from.at).count();
}

}  // namespace ph::admin
