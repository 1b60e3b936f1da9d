// Checks JSON and finds members without building a document, for code that reads each event. Pure.
//
// The result decides the bytes of envelopes, so `valid` means exactly that Boost.JSON accepts the text. simdjson would
// refuse integers above 64 bits, and needs padding behind each line.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "base/bytes.h"

namespace ph {

enum class JsonCheck : uint8_t {
  invalid,
  bad_unicode,  // valid, except that a string has bytes that are no UTF-8, or half of a surrogate pair
  valid,        // one value with at most 32 levels
};

struct JsonMember {
  ByteView name;
  ByteView value{};  // as written, so a string has its quotes; empty: not found
};

/// If the text is an object, sets the values of its own members in `wanted`. Names are compared as written.
JsonCheck scan_json(ByteView text, std::span<JsonMember> wanted = {});

/// Returns the bytes between the quotes of a value; empty if it is no string.
inline ByteView between_quotes(ByteView value) {
  return value.starts_with('"') ? value.substr(1, value.size() - 2) : ByteView();
}

/// Appends the text that the bytes between the quotes of a valid string stand for.
void append_unescaped(std::string& out, ByteView escaped);

}  // namespace ph
