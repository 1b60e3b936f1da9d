// Finds the records in a JSON body without parsing them, so that a fault in one of them costs only that one. Pure.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::intake {

/// Returns the text without the white space of JSON at both ends.
ByteView without_json_space(ByteView text);

/// Returns the size of the string at the front of `text`, with its quotes; nullopt if its line or the text ends first.
std::optional<size_t> json_string_size(ByteView text);

/// Visits each element of the array, or each member of the object, at the front of `text`. Only quotes, brackets and
/// commas are examined. Returns the size of the value; nullopt if it has no end, or if `visit` returns false.
std::optional<size_t> for_each_json_part(ByteView text, const std::function<bool(ByteView part)>& visit);

/// Returns a text of the same size with the escape of U+FFFD for each half of a surrogate pair; nullopt if there is
/// none. RFC 8259 permits such halves, and JavaScript writes one for a cut emoji, but Boost.JSON refuses them.
std::optional<std::string> without_half_pairs(ByteView text);

}  // namespace ph::intake
