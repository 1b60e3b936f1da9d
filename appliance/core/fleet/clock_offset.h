// The difference between the clock of a node and that of its manager. Pure.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "base/counted.h"

namespace ph::fleet {

/// Far more than the time for which a request can be under way.
inline constexpr std::chrono::seconds kClockOffsetMin = std::chrono::minutes(5);

/// Returns the offset of `own`, which is negative if it is late; 0 below kClockOffsetMin. Takes Unix milliseconds.
inline std::chrono::seconds clock_offset(uint64_t own, uint64_t of_manager) {
  const std::chrono::seconds offset(static_cast<int64_t>(own / 1000) - static_cast<int64_t>(of_manager / 1000));
  return std::chrono::abs(offset) < kClockOffsetMin ? std::chrono::seconds(0) : offset;
}

/// Returns a text like "the clock is 5 days behind that of the manager".
inline std::string clock_offset_text(std::chrono::seconds offset) {
  const uint64_t minutes = (static_cast<uint64_t>(std::chrono::abs(offset).count()) + 30) / 60;
  const uint64_t hours = (minutes + 30) / 60;
  const std::string size = hours >= 48      ? counted((hours + 12) / 24, "day")
                           : minutes >= 120 ? counted(hours, "hour")
                                            : counted(minutes, "minute");
  return "the clock is " + size + (offset.count() < 0 ? " behind" : " ahead of") + " that of the manager";
}

}  // namespace ph::fleet
