// The escapes of JSON strings that name a character by its number. Pure.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace ph {

inline constexpr size_t kUnitEscapeBytes = 6;

/// If the text begins with an escape of the form \u00e4, returns its unit of UTF-16.
inline std::optional<uint16_t> escaped_unit(ByteView text) {
  if (text.size() < kUnitEscapeBytes || !text.starts_with("\\u")) return std::nullopt;
  uint16_t unit = 0;
  const char* const end = text.data() + kUnitEscapeBytes;
  return std::from_chars(text.data() + 2, end, unit, 16).ptr == end ? std::optional(unit) : std::nullopt;
}

}  // namespace ph
