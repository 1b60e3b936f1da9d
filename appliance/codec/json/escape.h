// The escapes of JSON strings that name a character by its number. Pure.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>

#include "base/bytes.h"
#include "base/utf8.h"

namespace ph {

inline constexpr size_t kUnitEscapeBytes = 6;

/// If the text begins with an escape of the form \u00e4, returns its unit of UTF-16.
inline std::optional<uint16_t> escaped_unit(ByteView text) {
  if (text.size() < kUnitEscapeBytes || !text.starts_with("\\u")) return std::nullopt;
  uint16_t unit = 0;
  const char* const end = text.data() + kUnitEscapeBytes;
  return std::from_chars(text.data() + 2, end, unit, 16).ptr == end ? std::optional(unit) : std::nullopt;
}

struct EscapedCharacter : Character {  // its size counts the bytes of the escapes
  bool half_pair = false;              // the character is then U+FFFD
};

/// Returns the character of the escape, or of the surrogate pair of escapes, with which the text begins.
inline EscapedCharacter escaped_character(ByteView text) {
  const auto first = escaped_unit(text);
  if (!first) return {};
  char16_t units[] = {*first, 0};
  if (first_utf16_character({units, 1}).size == 1) return {{*first, kUnitEscapeBytes}};
  units[1] = escaped_unit(text.substr(kUnitEscapeBytes)).value_or(0);
  const Character pair = first_utf16_character({units, 2});
  if (pair.size == 0) return {{kReplacementCharacter, kUnitEscapeBytes}, true};
  return {{pair.point, 2 * kUnitEscapeBytes}};
}

}  // namespace ph
