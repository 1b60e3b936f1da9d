// Characters of UTF-8 text (RFC 3629): no surrogates, no overlong forms, nothing above U+10FFFF. Boost.Nowide decodes
// and encodes them, in utf8.cc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "base/bytes.h"

namespace ph {

inline constexpr char32_t kReplacementCharacter = 0xFFFD;

/// A character, and the number of its code units. Size 0: the first unit is not the start of a valid character.
struct Character {
  char32_t point = 0;
  size_t size = 0;
};

Character first_multibyte_character(ByteView text);
Character first_utf16_character(std::u16string_view units);

/// Requires that `text` is not empty.
inline Character first_character(ByteView text) {
  const auto lead = static_cast<uint8_t>(text[0]);
  return lead < 0x80 ? Character{lead, 1} : first_multibyte_character(text);
}

/// Writes at most four bytes, and returns their number.
size_t write_utf8(char* to, char32_t point);

inline void append_utf8(std::string& out, char32_t point) {
  char bytes[4];
  out.append(bytes, write_utf8(bytes, point));
}

/// Returns the beginning of a text, of at most `bytes_max` bytes, which does not end inside of a character.
inline ByteView beginning(ByteView text, size_t bytes_max) {
  if (text.size() <= bytes_max) return text;
  while (bytes_max > 0 && (static_cast<uint8_t>(text[bytes_max]) & 0xC0) == 0x80) --bytes_max;
  return text.substr(0, bytes_max);
}

bool is_utf8(ByteView text);

}  // namespace ph
