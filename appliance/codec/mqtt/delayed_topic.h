// The topic of a message for later, as in EMQX.
#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace ph::mqtt {

inline constexpr uint32_t kDelaySecondsMax = 4'294'967;  // 49 days and some

/// The parts of "$delayed/<seconds>/<topic>".
struct DelayedTopic {
  uint32_t seconds = 0;
  ByteView topic;
};
inline constexpr ByteView kDelayedPrefix = "$delayed/";
/// nullopt: it begins like one, but seconds or topic are missing or out of range.
inline std::optional<DelayedTopic> delayed_topic(ByteView topic) {
  ByteView rest = topic.substr(kDelayedPrefix.size());
  uint64_t seconds = 0;
  size_t digits = 0;
  while (digits < rest.size() && rest[digits] >= '0' && rest[digits] <= '9' && digits < 8)
    seconds = seconds * 10 + static_cast<uint64_t>(rest[digits++] - '0');
  if (digits == 0 || digits == rest.size() || rest[digits] != '/' || seconds > kDelaySecondsMax) return std::nullopt;
  rest.remove_prefix(digits + 1);
  if (rest.empty()) return std::nullopt;
  return DelayedTopic{static_cast<uint32_t>(seconds), rest};
}

}  // namespace ph::mqtt
