// Facts that hold for each match of a pattern, for the Prefilter. Pure. A wrong fact would hide a secret from its mask,
// so each doubt leads to a weaker fact, and RE2 itself decides which bytes a class has.
#pragma once

#include <bitset>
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

/// `pattern` must be valid for RE2 in Latin-1 mode.
PatternFacts facts_of(ByteView pattern);

/// Returns an estimate of the share that a class has of the bytes of logs. It affects only the speed.
double frequency(const ByteClass& bytes);

}  // namespace ph::filter
