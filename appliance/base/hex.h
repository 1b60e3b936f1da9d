// Reads bytes from hexadecimal digits: the inverse of to_hex().
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph {

/// Returns nullopt unless the text consists of pairs of digits, in either case.
inline std::optional<std::string> from_hex(ByteView text) {
  if (text.size() % 2 != 0) return std::nullopt;
  std::string out;
  for (size_t at = 0; at < text.size(); at += 2) {
    const int high = hex_digit(text[at]), low = hex_digit(text[at + 1]);
    if (high < 0 || low < 0) return std::nullopt;
    out.push_back(static_cast<char>(high << 4 | low));
  }
  return out;
}

}  // namespace ph
