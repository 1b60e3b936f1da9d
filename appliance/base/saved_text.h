// Text as editors and shells save it: with a byte order mark, in UTF-16, or with the line ends of old Macs.
#pragma once

#include <string>

#include "base/result.h"

namespace ph {

inline constexpr ErrorCode kBadText{"file.bad_text"};

/// Returns the text in UTF-8, without byte order marks at the beginning of lines. A text without any "\n" gets it for
/// each "\r". Errors: file.bad_text for UTF-32, damaged UTF-16 and zero bytes.
Result<std::string> decode_text(std::string bytes);

/// Appends UTF-16 as UTF-8. Returns false if it had half of a unit or of a surrogate pair, which becomes U+FFFD.
bool append_from_utf16(std::string& out, std::string_view bytes, bool big_endian);

/// Returns a secret without the newlines at its end. A secret can be any bytes, so only a byte order mark makes it
/// text.
std::string decode_secret(std::string bytes);

/// Returns the text without spaces, tabs and "\r" at both ends.
std::string_view without_blanks(std::string_view text);

/// Removes the first line from `text`, and returns it without its "\n", which the last line may lack.
std::string_view take_line(std::string_view& text);

}  // namespace ph
