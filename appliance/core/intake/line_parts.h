// The lines of a large request are made and filtered in parts. One text for all of them would need three times their
// size while it grows, and as much again in a filter. Pure.
#pragma once

#include <cstddef>
#include <functional>
#include <vector>

#include "core/intake/errors.h"
#include "core/intake/lines.h"

namespace ph::intake {

inline constexpr size_t kPartBytes = 1UL << 20;
/// A dead letter is copied for each target, so its bytes count this many times against the limit of a request.
inline constexpr size_t kLetterWeight = 4;

/// Returns the error for a request whose lines exceed `bytes_max`.
std::unexpected<Error> too_many_line_bytes(size_t bytes_max);

/// Runs `filter` on parts of about kPartBytes, which replace `all`. Lines with a table are not divided. Errors:
/// intake.too_large, as soon as the filtered lines exceed `bytes_max`; masks can make a line many times longer.
Result<> filter_in_parts(std::vector<Lines>& all, size_t bytes_max, const std::function<void(Lines&)>& filter);

/// As append_json_string(). Returns false as soon as `out` exceeds `size_max`; escapes can take six times the text.
bool append_json_string_within(std::string& out, ByteView text, size_t size_max);

}  // namespace ph::intake
