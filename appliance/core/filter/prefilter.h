// Prefilter: finds the few parts of a text in which a pattern can match, 16 bytes at a time. Pure. RE2 then searches
// only these parts, and most events need no search at all.
//
// Three facts follow from the pattern: the bytes that a match can have, its least size, and *clues*, of which each
// match contains one. A clue is a short sequence of byte classes. `(pw|key)=\d+` has the clues "pw" and "key".
//
// FilteredRE2 knows only literals, so it has nothing for `\d{16}`, and it reports no places.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "core/filter/pattern_facts.h"
#include "core/filter/secret.h"

namespace ph::filter {

class Prefilter {
 public:
  /// Without clues, each range is a candidate.
  Prefilter() = default;
  /// Has the requirements of facts_of().
  explicit Prefilter(ByteView pattern, Alphabet alphabet = Alphabet::bytes);

  /// Returns the first candidate in `range`. No match in `range` begins before it, or crosses its end.
  std::optional<Extent> find(ByteView text, Extent range) const;
  /// Returns false if the text has no match.
  bool may_match(ByteView text) const { return clues_.empty() || find_clue(text, {0, text.size()}) < text.size(); }
  /// Extends `part` by the adjacent bytes of `range` that a match can have.
  Extent widen(ByteView text, Extent part, Extent range) const;
  /// Returns true if neither `byte` nor a backslash can be in a match, and no assertion can tell them apart.
  bool ends_like_backslash(char byte) const;
  std::vector<ClassSequence> clues() const;
  /// Returns false if each match is ASCII.
  bool may_exceed_ascii() const { return clues_.empty() || in_match_[0x80]; }
  size_t size_min() const { return size_min_; }

 private:
  /// GCC and Clang compile this type to SSE2 and to NEON.
  using Vector = uint8_t __attribute__((vector_size(16)));
  /// Accepts at least the class at `offset` in a clue: (byte | fold) - low <= width.
  struct Probe {
    Vector fold, low, width;
    size_t offset;
  };
  struct Clue {
    ClassSequence classes;
    std::array<Probe, 3> probes;  // of its rarest classes

    bool is_at(const char* bytes) const;
    /// Returns the first of the places `starts` at which the clue begins, or SIZE_MAX.
    size_t find(ByteView text, Extent starts) const;
  };
  /// Returns the end of the range if it has no clue.
  size_t find_clue(ByteView text, Extent range) const;

  std::vector<Clue> clues_;
  std::array<bool, 256> in_match_{};
  size_t size_min_ = 0;
  bool sees_line_ends_ = true;
};

}  // namespace ph::filter
