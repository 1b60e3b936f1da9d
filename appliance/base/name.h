// Names of nodes, routes and other parts of a configuration.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

namespace ph {

inline constexpr std::string_view kNameRule = "1 to 64 letters, digits, '.', '_' or '-', first a letter or digit";

/// Returns true if the text obeys kNameRule. It is then valid as a file name, store key and metric label.
inline bool is_name(std::string_view text) {
  const auto alnum = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'); };
  if (text.empty() || text.size() > 64 || !alnum(text[0])) return false;
  return std::ranges::all_of(text, [&](char c) { return alnum(c) || c == '.' || c == '_' || c == '-'; });
}

/// Returns true for a name, also if it has wildcards.
inline bool is_name_mask(std::string text) {
  std::ranges::replace(text, '*', 'x');
  return is_name(text);
}

}  // namespace ph
