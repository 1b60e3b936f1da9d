// The strings of a JSON event, so that a mask can search their text instead of their escapes. Pure.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::filter {

/// A key or a value.
class JsonString {
 public:
  /// `quoted` is a valid string of JSON, which begins at `place` of its event.
  JsonString(ByteView quoted, size_t place);

  /// Returns the text without its escapes, between two quotes.
  ByteView text() const { return places_.empty() ? quoted_ : decoded_; }
  /// Returns the place in the event of a byte of text(). All bytes of an escaped character have that of the escape.
  size_t place(size_t offset) const { return place_ + (places_.empty() ? offset : places_[offset]); }
  size_t closing_quote() const { return place_ + quoted_.size() - 1; }

 private:
  ByteView quoted_;
  size_t place_;
  std::string decoded_;
  std::vector<size_t> places_;  // in `quoted_`, for each byte of `decoded_`; empty: the string has no escape
};

/// Returns the strings of an object, an array or a single string in their order, and none for any other event.
std::vector<JsonString> json_strings(ByteView event);

}  // namespace ph::filter
