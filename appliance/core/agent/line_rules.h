// LineRules: how the bytes of a source file become events. The agent stores the rules, because lines that a receiver
// may have must become the same events when they are read again (service/agent/conversions.h). Pure.
#pragma once

#include <cstdint>
#include <vector>

#include "core/filter/rule.h"

namespace ph::agent {

/// With all values except `raw`, a byte order mark of the file takes precedence. The numbers are stored on disk.
enum class Encoding : uint8_t { raw = 0, utf8 = 1, utf16le = 2, utf16be = 3 };
/// The numbers are stored on disk.
enum class LogFormat : uint8_t { lines = 0, cri = 1, docker = 2 };

struct LineRules {
  Encoding encoding = Encoding::raw;
  LogFormat format = LogFormat::lines;
  std::vector<filter::Rule> filters;
  bool operator==(const LineRules&) const = default;
};

}  // namespace ph::agent
