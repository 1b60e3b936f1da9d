// Finds the parts of a pattern that miss non-ASCII text, because filters match bytes and not characters. Pure.
#pragma once

#include <optional>
#include <string_view>

#include "base/bytes.h"

namespace ph::filter {

/// Texts for the operator.
struct NonAsciiPitfall {
  std::string_view cause;
  std::string_view remedy;
};

/// Returns the first pitfall. `pattern` must be valid for RE2 in Latin-1 mode. A pattern such as `\w+` has none,
/// because most of its users mean ASCII.
std::optional<NonAsciiPitfall> non_ascii_pitfall(ByteView pattern);

}  // namespace ph::filter
