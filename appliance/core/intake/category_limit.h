// CategoryLimit: limits the number of categories that the senders of one input make from a template. A category counts
// for at least kCountsFor after its last line, and for at most twice as long. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>

#include "base/time.h"

namespace ph::intake {

class CategoryLimit {
 public:
  static constexpr Duration kCountsFor = std::chrono::hours(24);

  /// Returns false if the category is new, and `most` others count.
  bool admit(const std::string& category, size_t most, Instant now) {
    if (!swept_at_) swept_at_ = now;
    if (now - *swept_at_ >= kCountsFor) {
      swept_at_ = now;
      std::erase_if(used_at_, [now](const auto& known) { return now - known.second >= kCountsFor; });
    }
    if (const auto known = used_at_.find(category); known != used_at_.end())
      known->second = now;
    else if (used_at_.size() < most)
      used_at_.emplace(category, now);
    else
      return false;
    return true;
  }

 private:
  std::unordered_map<std::string, Instant> used_at_;
  std::optional<Instant> swept_at_;
};

}  // namespace ph::intake
