// Text as editors and shells save it: with a byte order mark, in UTF-16, or with the line ends of old Macs.
#pragma once

#include <cstdint>
#include <string>

#include "base/result.h"

namespace ph {

inline constexpr ErrorCode kBadText{"file.bad_text"};

enum class ByteOrderMark : uint8_t { none, utf8, utf16le, utf16be };

/// Returns the mark with which the bytes begin.
ByteOrderMark byte_order_mark(std::string_view bytes);
bool has_utf16_mark(std::string_view bytes);
std::string_view without_utf8_mark(std::string_view text);

/// Returns the text in UTF-8, without byte order marks at the beginning of lines. A mark selects UTF-16, and all else
/// is UTF-8. A text without any "\n" gets it for each "\r". Errors: file.bad_text for UTF-32, damaged UTF-16 and zero
/// bytes, and so for UTF-16 without a mark.
Result<std::string> decode_text(std::string bytes);

/// Returns the byte order mark that a file in UTF-16 lacks; empty for other files. Its first character must be ASCII.
std::string_view missing_utf16_mark(std::string_view bytes);
/// Like decode_text(), for the configuration and the files that it names. A node may have run with such a file in
/// UTF-16 without a mark, and must still start after its upgrade. `config check` and `config apply` refuse the file.
Result<std::string> decode_installed_text(std::string bytes);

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
