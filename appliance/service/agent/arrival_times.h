// ArrivalTimes: the times at which the undelivered bytes of a source file were written, for the lag of one cursor.
// Lines have no time of their own, so the agent notes each growth of the file. The times are in memory only.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.h"

namespace ph::agent {

class ArrivalTimes {
 public:
  /// Above this number, the two parts that cover the shortest time become one, with the earlier time.
  static constexpr size_t kPartsMax = 64;
  static constexpr auto kResolution = std::chrono::milliseconds(100);

  /// Notes that the file had `size` bytes at a time, and forgets the bytes below `settled`.
  void note(uint64_t settled, uint64_t size, WallTime at) {
    std::erase_if(parts_, [&](const Part& part) { return part.end <= settled || part.end > size; });
    if (!parts_.empty() && (parts_.back().end == size || at - parts_.back().at < kResolution))
      parts_.back().end = size;
    else
      parts_.push_back({size, at});
    if (parts_.size() > kPartsMax) merge();
  }

  /// Returns the time of the byte at a position, if it was noted.
  std::optional<WallTime> find(uint64_t position) const {
    for (const Part& part : parts_)
      if (position < part.end) return part.at;
    return std::nullopt;
  }

  /// Returns true before the first note.
  bool empty() const { return parts_.empty(); }

 private:
  struct Part {
    uint64_t end;
    WallTime at;
  };

  void merge() {
    const auto covered = [](auto part) { return part[2].at - part[0].at; };
    auto shortest = parts_.begin();
    for (auto part = parts_.begin(); part + 2 != parts_.end(); ++part)
      if (covered(part) < covered(shortest)) shortest = part;
    shortest[1].at = shortest->at;
    parts_.erase(shortest);
  }

  std::vector<Part> parts_;
};

}  // namespace ph::agent
