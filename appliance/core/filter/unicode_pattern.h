// The pattern of a rule for both alphabets. Pure.
//
// Users mean characters: `(?i)ñ`, `\p{L}+` and `\w+` must cover "Ñ". But events are bytes, which need not be text, and
// a pattern may name bytes, as `[\x80-\xff]` does. So a pattern is compiled for bytes and for Unicode, and a match of
// either counts. Most patterns mean the same in both on an ASCII line, which is then searched only once.
//
// In RE2, `\w`, `\d`, `\s` and `\b` know only ASCII. The form for Unicode has wider classes in their place. RE2 cannot
// look around, so `\b` becomes an empty group, whose place SecretSearch checks after the match.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "core/filter/secret_search.h"

namespace ph::filter {

/// Safe for all threads.
struct RulePattern {
  RulePattern(const std::string& text, bool mask);

  std::optional<Pattern> bytes;    // nullopt if the pattern is valid only for Unicode, as `\x{4e2d}` is
  std::optional<Pattern> unicode;  // nullopt if it would find nothing more
  bool differs_on_ascii = false;   // as `ä?x` does, which for bytes needs the first byte of "ä"
  std::string error;               // empty: the pattern is valid
};

/// The beginning of the names of the groups that stand for `\b`.
inline constexpr ByteView kBoundaryGroup = "ph_boundary_";

/// Returns the form for Unicode, in which each atom is ASCII. `pattern` must be valid for RE2 in UTF-8 mode.
std::string unicode_pattern(ByteView pattern);

/// Returns true if a pattern has a non-ASCII character or a Unicode class, and names no non-ASCII byte. For bytes,
/// `[äö]` matches the first byte of "ü". The author of such a pattern has not meant that.
bool names_characters(ByteView pattern);

/// Returns the character of UTF-8 inside which `place` lies, or else the empty extent at `place`.
Extent character_around(ByteView text, size_t place);
/// Returns `part` without the characters of which it has only some bytes.
Extent without_cut_characters(ByteView text, Extent part);

/// Returns true if exactly one of the characters next to `place` matches `\w`.
bool is_word_boundary(ByteView text, size_t place);
/// Returns the first such place behind the beginning of `range`, or else its end.
size_t next_word_boundary(ByteView text, Extent range);

}  // namespace ph::filter
