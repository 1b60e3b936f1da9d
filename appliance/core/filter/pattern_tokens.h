// The tokens of a pattern, because the parser of RE2 is not public. Pure.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::filter {

/// An atom is a character, a class or an assertion.
struct Token {
  std::string text;
  bool atom = false;
  size_t end = 0;  // of an operator: its offset in the pattern, plus its size

  bool sets_flags() const { return !atom && text.starts_with('(') && text.ends_with(')'); }
  /// Returns 1 for the beginning of a group, -1 for its end, and otherwise 0.
  int nesting() const { return text == ")" ? -1 : !atom && text.starts_with('(') && !sets_flags() ? 1 : 0; }
  std::string partial() const { return atom ? "(?:" + text + R"(|\z))" : text; }
};

/// `pattern` must be valid for RE2.
std::vector<Token> tokens_of(ByteView pattern);

}  // namespace ph::filter
