// The case of ASCII letters, independent of the locale.
#pragma once

#include <string>
#include <string_view>

namespace ph {

/// Returns the text with small letters for A to Z. Other bytes stay.
inline std::string ascii_lower(std::string_view text) {
  std::string out(text);
  for (char& c : out)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c + 32);
  return out;
}

}  // namespace ph
