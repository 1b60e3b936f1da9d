// The arrays of numbers in an entry of `journalctl -o json`. Pure.
//
// journalctl prints a value as an array of its bytes if it has a control character, such as a colour code, or is no
// UTF-8. No pattern matches that, so Filter searches a form with strings in their place. Arrays in other JSON are
// measurements or ids, which a mask must not change, so only a line with the name __CURSOR counts as an entry.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "core/filter/decoded.h"
#include "core/filter/line_form.h"

namespace ph::filter {

/// If the line is an entry with such arrays, returns a form whose line has strings in their place.
std::optional<LineForm> journal_form(ByteView line);

/// Returns the line of such a form as journalctl would print it. If that exceeds `size_max`, the strings stay.
std::string with_byte_arrays(std::string line, size_t size_max);

/// Decodes the arrays of an entry that journal_form() does not take: one inside other JSON or a syslog message, or a
/// `piece` of an oversize line. A piece may lack __CURSOR, so there the upper-case name of a field suffices, or numbers
/// from its beginning on. A masked array stays an array.
std::optional<Decoded> with_journal_strings(ByteView line, bool piece);

}  // namespace ph::filter
