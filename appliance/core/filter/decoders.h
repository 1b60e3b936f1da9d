// Decoders for spellings that hide a text from its pattern: control characters in print, colour codes, line ends
// and Latin-1. Pure. Each returns nullopt if the bytes do not have that spelling. LineViews applies them.
#pragma once

#include <optional>

#include "base/bytes.h"
#include "core/filter/decoded.h"

namespace ph::filter {

/// Restores the control characters that syslog writes as "#033", and the zero bytes and escape characters that JSON
/// and programs write as \u001b, \x1b, \033 or \e. The decoders for UTF-16 and colour codes then find them.
std::optional<Decoded> with_control_characters(ByteView bytes);

/// Removes colour codes, and the other escape sequences of a terminal (ECMA-48, 5.4; ECMA-35, 13).
std::optional<Decoded> without_colour_codes(ByteView bytes);

/// Removes the line ends at the end of the bytes, and the "\r" before each other "\n". In RE2, `$` matches before
/// neither, so `pin=\d+$` would miss the lines of a Windows log.
std::optional<Decoded> without_line_ends(ByteView bytes);

/// Returns UTF-8, in which each invalid byte has become its character of Latin-1, or of its superset Windows-1252. A
/// search for characters stops at an invalid byte, and would leave the rest of a secret.
std::optional<Decoded> from_latin1(ByteView bytes);

}  // namespace ph::filter
