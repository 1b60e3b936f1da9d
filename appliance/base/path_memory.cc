#include "base/path_memory.h"

#include <algorithm>

namespace ph {
namespace {

constexpr uint16_t kTunnelSegment = 1200;  // fits into 1,280 bytes, the minimum MTU of IPv6
constexpr uint16_t kLeastSegment = 536;    // fits into the 576 bytes that each host of IPv4 accepts
constexpr Duration kFirstDelay = 500ms;
constexpr unsigned kDoublingsMax = 8;

/// If the least size does not help either, the size is not the cause.
uint16_t next_segment(uint16_t segment) {
  if (segment == 0) return kTunnelSegment;
  return segment == kTunnelSegment ? kLeastSegment : uint16_t{0};
}

}  // namespace

std::vector<PathMemory::Choice> PathMemory::choose(const std::vector<std::string>& addresses, Instant now) {
  std::erase_if(failures_, [now](const auto& entry) { return now - entry.second.at >= kRemembered; });
  if (now - segment_changed_at_ >= kRemembered) segment_max_ = 0;
  std::vector<Choice> out;
  for (const std::string& address : addresses) {
    Choice choice{.address = address, .index = out.size(), .segment_max = segment_max_};
    if (const auto failure = failures_.find(address); failure != failures_.end())
      choice.delay = std::min(kFirstDelay * (1 << std::min(failure->second.in_row - 1, kDoublingsMax)), kDelayMax);
    out.push_back(std::move(choice));
  }
  std::ranges::stable_sort(out, {}, [this](const Choice& choice) {
    const auto failure = failures_.find(choice.address);
    return failure == failures_.end() ? Instant::min() : failure->second.at;
  });
  return out;
}

void PathMemory::dialed(bool connected) {
  if (!connected) segment_max_ = segment_before_.value_or(segment_max_);
  segment_before_.reset();
}

void PathMemory::ended(const Choice& used, const End& end, Instant now) {
  bool same_size_again = false;
  if (!end.delivered) {
    if (failures_.size() >= kFailuresMax && !failures_.contains(used.address))
      failures_.erase(std::ranges::min_element(failures_, {}, [](const auto& entry) { return entry.second.at; }));
    Failure& failure = failures_[used.address];
    same_size_again = failure.segment_max == used.segment_max;
    failure = {now, failure.in_row + 1, used.segment_max};
  }
  // Connections that fall silent together count once.
  if (end.silence < kSilenceMin || end.age >= kYoung || used.segment_max != segment_max_) return;
  segment_before_ = segment_max_;
  segment_changed_at_ = now;
  segment_max_ = next_segment(segment_max_);
  // Three addresses would take turns in step with the three sizes, and each would only ever meet one of them.
  if (same_size_again && failures_.size() > 1) segment_max_ = next_segment(segment_max_);
}

}  // namespace ph
