// The last lines of the log of this process, for the API. They are in memory only; log.cc keeps them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/time.h"

namespace ph {

inline constexpr size_t kLogHistoryLines = 1000;
inline constexpr size_t kLogHistoryFieldsMax = 1024;  // bytes; the rest of a line is cut

struct LogLine {
  uint64_t sequence = 0;  // from 1
  WallTime at{};
  std::string_view level;  // static text
  std::string event;
  std::string fields;  // logfmt
};

/// Returns the lines with a higher sequence than `after`, oldest first. Any thread may call it.
std::vector<LogLine> log_history(uint64_t after);

}  // namespace ph
