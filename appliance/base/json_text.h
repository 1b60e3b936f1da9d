// Parts of JSON text, for code that writes one document per event. Documents of the API use Boost.JSON.
#pragma once

#include <string>

#include "base/bytes.h"
#include "base/time.h"

namespace ph {

/// Appends a JSON string with its quotes. Each byte that is no UTF-8 becomes U+FFFD, so that the document can be
/// parsed. Returns false if the text had such a byte.
bool append_json_string(std::string& out, ByteView text);

/// Appends a time in RFC 3339, with `digits` digits of its fraction (0 to 9) and 'Z'.
void append_rfc3339(std::string& out, std::chrono::sys_seconds time, uint32_t nanoseconds, size_t digits);
std::string to_rfc3339(WallTime t, size_t digits = 3);

}  // namespace ph
