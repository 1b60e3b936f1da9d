// Line ends and text of source files in UTF-8 and UTF-16. Pure.
//
// `position` is the offset of the bytes in their file. A unit of UTF-16 begins at an even position. The byte at an odd
// first position is skipped: it is the rest of a newline that was read before the encoding was set.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

inline bool is_utf16(Encoding encoding) {
  return encoding == Encoding::utf16le || encoding == Encoding::utf16be;
}

/// Returns the encoding of a file that begins with these bytes.
Encoding encoding_of(ByteView first_bytes, Encoding configured);

/// Returns the size of the first line with its newline; 0 if `bytes` have no newline.
size_t line_size(ByteView bytes, uint64_t position, Encoding encoding);

/// Appends the bytes as UTF-8. Half of a surrogate pair, or of a unit, becomes U+FFFD.
void append_decoded(std::string& out, ByteView bytes, uint64_t position, Encoding encoding);

/// Removes the newline of a decoded line. Unless the encoding is `raw`, also removes a carriage return at its end, and
/// a byte order mark: programs that append to a file write the mark again.
ByteView without_line_marks(ByteView line, Encoding encoding);

}  // namespace ph::agent
