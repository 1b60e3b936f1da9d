// Reads numbers from text. Blanks and '+' are no part of a number.
#pragma once

#include <charconv>
#include <optional>
#include <string_view>

namespace ph {

/// Returns nullopt unless the whole text is a number that fits the type.
template <class Number>
std::optional<Number> parse_number(std::string_view text, int base = 10) {
  Number value = 0;
  const auto [end, fault] = std::from_chars(text.begin(), text.end(), value, base);
  return fault == std::errc() && end == text.end() ? std::optional(value) : std::nullopt;
}

/// Returns the decimal number with which the text begins; 0 if there is none that fits the type.
template <class Number>
Number number_at_start(std::string_view text) {
  Number value = 0;
  std::from_chars(text.begin(), text.end(), value);
  return value;
}

}  // namespace ph
