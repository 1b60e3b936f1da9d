// PauseReasons: streams that do not continue now, counted by the reason. Both ends of a link use it: the sender for the
// streams that a receiver holds, the receiver for those that it holds itself.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace ph::link {

class PauseReasons {
 public:
  static constexpr size_t kReasonMax = 300;  // bytes of a peer's text that are kept
  static constexpr size_t kShown = 3;        // in to_string()

  /// Counts a stream. Returns the kept reason, which is valid until the last stream with this reason is removed.
  const std::string* add(std::string_view reason) {
    const auto it = streams_.try_emplace(std::string(reason.substr(0, kReasonMax))).first;
    ++it->second;
    ++total_;
    return &it->first;
  }
  /// `reason`: a result of add(); null has no effect.
  void remove(const std::string* reason) {
    if (!reason) return;
    const auto it = streams_.find(*reason);
    --total_;
    if (--it->second == 0) streams_.erase(it);
  }
  void clear() { *this = {}; }
  /// Returns the number of streams.
  uint64_t total() const { return total_; }

  /// Returns "quota exceeded" or, if there are several reasons, the most frequent ones: "quota exceeded (3 streams),
  /// disk full (1 stream)". Empty without streams.
  std::string to_string() const {
    if (streams_.size() == 1) return streams_.begin()->first;
    std::vector<std::pair<std::string_view, uint64_t>> order(streams_.begin(), streams_.end());
    std::ranges::stable_sort(order, std::ranges::greater(), &std::pair<std::string_view, uint64_t>::second);
    std::string out;
    for (size_t i = 0; i < std::min(order.size(), kShown); ++i)
      out += (i == 0 ? "" : ", ") + std::string(order[i].first) + " (" + std::to_string(order[i].second) +
             (order[i].second == 1 ? " stream)" : " streams)");
    if (order.size() > kShown) out += " and " + std::to_string(order.size() - kShown) + " other reasons";
    return out;
  }

 private:
  std::map<std::string, uint64_t, std::less<>> streams_;  // by reason
  uint64_t total_ = 0;
};

}  // namespace ph::link
