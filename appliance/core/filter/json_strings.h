// The strings of a JSON event, so that a secret can end with its string. Pure.
//
// The check is lenient on purpose. Invalid UTF-8, half a surrogate pair, NaN, deep nesting or a number that an earlier
// mask has replaced do not change where the strings are.
#pragma once

#include <vector>

#include "base/bytes.h"
#include "core/filter/secret.h"

namespace ph::filter {

/// Returns the keys and values of an object, an array or a single string in their order, without their quotes. Returns
/// none for any other event.
std::vector<Extent> json_strings(ByteView event);

/// Returns true if a colon follows the string.
bool is_key(ByteView event, Extent string);

}  // namespace ph::filter
