// Partial matching, which RE2 lacks: a pattern that also matches if the text ends before its match is complete. Pure.
// SecretSearch uses it to find out how far a search reads.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::filter {

/// Returns `pattern` with `(?:x|\z)` for each character, class and assertion x. Groups and priorities stay the same.
/// `pattern` must be valid for RE2.
std::string partial_pattern(ByteView pattern);

/// Returns the part of partial_pattern() that a match passes before its group `secret`, without the alternatives that
/// avoid this group. Returns nullopt if there is no such group, or if a group around it repeats.
std::optional<std::string> lead_of_secret(ByteView pattern);

}  // namespace ph::filter
