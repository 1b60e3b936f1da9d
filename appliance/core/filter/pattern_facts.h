// Facts that hold for each match of a pattern, for the Prefilter. Pure. A wrong fact would hide a secret from its mask,
// so each doubt leads to a weaker fact, and RE2 itself decides which bytes a class has.
#pragma once

#include <bitset>
#include <cstdint>
#include <vector>

#include "base/bytes.h"

namespace ph::filter {

using ByteClass = std::bitset<256>;
using ClassSequence = std::vector<ByteClass>;

struct PatternFacts {
  std::vector<ClassSequence> clues;  // a match contains one of them; empty: unknown
  ByteClass bytes;                   // a match has no others
  size_t size_min = 0;
};

/// What an atom of a pattern matches: one byte, or one character of UTF-8.
enum class Alphabet : uint8_t { bytes, unicode };

/// `pattern` must be valid for RE2. For Unicode, it must be a result of unicode_pattern().
PatternFacts facts_of(ByteView pattern, Alphabet alphabet = Alphabet::bytes);

/// Returns an estimate of the share that a class has of the bytes of logs. It affects only the speed.
double frequency(const ByteClass& bytes);

}  // namespace ph::filter
