// The own time of an event, as nanoseconds since the epoch, from and to text. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::event {

/// Reads RFC 3339, and the forms that logging libraries write instead: a space for the "T", a comma before the
/// fraction, "+0200" or "+02" for the zone. Returns nullopt without a zone, because a guess can be wrong by hours, and
/// outside of the years 1970 to 2261.
std::optional<int64_t> parse_time(ByteView text);

/// Reads a decimal number of seconds, milliseconds, microseconds or nanoseconds since the epoch. Its size shows the
/// unit. Returns nullopt before March 1973, because such a number is rather a duration.
std::optional<int64_t> parse_epoch_time(ByteView text);

/// Returns the time in the member `key` of a JSON object, in one of these forms. Returns nullopt for an empty key.
std::optional<int64_t> time_of_member(ByteView event, ByteView key);

/// Appends a time that is not negative as "2026-12-27T07:36:59.123456789Z".
void append_time(std::string& out, int64_t time_ns);

}  // namespace ph::event
