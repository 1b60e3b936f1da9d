// Parts of JSON text, for code that writes one document per event. Documents of the API use Boost.JSON.
#pragma once

#include <string>

#include "base/bytes.h"
#include "base/time.h"

namespace ph {

/// Appends a JSON string with its quotes. Each byte that is no UTF-8 becomes U+FFFD, so that the document can be
/// parsed. Returns false if the text had such a byte.
bool append_json_string(std::string& out, ByteView text);

/// Returns RFC 3339 with milliseconds and 'Z'.
std::string to_rfc3339(WallTime t);

}  // namespace ph
