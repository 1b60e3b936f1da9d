#include "service/cluster/clock_offsets.h"

#include "base/result.h"

namespace ph::cluster {

bool ClockOffsets::add(uint64_t peer_ms, int64_t ahead_ms) {
  if (!spans.empty() && ahead_ms <= spans.back().ahead() && spans.back().ahead() <= ahead_ms + 2 * kMarginMs)
    return false;
  Span added{peer_ms, static_cast<uint64_t>(ahead_ms + kMarginMs)};
  for (; !spans.empty() && spans.back().ahead() <= added.ahead(); spans.pop_back())
    added.from_ms = spans.back().from_ms;
  spans.push_back(added);
  if (spans.size() <= kSpansMax) return true;

  const auto fall = [](auto span) { return (span - 1)->ahead() - span->ahead(); };
  auto least = spans.begin() + 1;
  for (auto span = least; span != spans.end() - 1; ++span)
    if (fall(span) < fall(least)) least = span;
  spans.erase(least);
  return true;
}

int64_t ClockOffsets::at(uint64_t peer_ms) const {
  PH_ASSERT(!spans.empty(), "the offset was measured");
  size_t i = spans.size() - 1;
  while (i > 0 && peer_ms <= spans[i].from_ms) --i;
  return spans[i].ahead();
}

}  // namespace ph::cluster
