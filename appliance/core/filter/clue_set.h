// ClueSet: searches the clues of all patterns of a filter in one pass (shift-or). Pure.
//
// Clues share eight buckets. A result only excludes patterns; the Prefilter of each other pattern looks closer.
// RE2::Set would be exact, but each byte of its DFA waits for the load of the byte before.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "base/bytes.h"
#include "core/filter/pattern_facts.h"

namespace ph::filter {

class ClueSet {
 public:
  using Buckets = uint32_t;  // a bit for each
  /// The number of classes that the set keeps of a clue.
  static constexpr size_t kWidth = 5;

  ClueSet() { mismatches_.fill((uint64_t{1} << 8 * kWidth) - 1); }

  /// Returns buckets of which scan() reports at least one if the pattern of these clues matches.
  Buckets add(const std::vector<ClassSequence>& clues);
  Buckets scan(ByteView text) const;

 private:
  static constexpr Buckets kAlways = 1U << 8;

  /// For each byte: bit 8 * place + bucket is set unless a clue of the bucket has the byte in that place.
  std::array<uint64_t, 256> mismatches_;
  uint64_t start_ = ~uint64_t{0};
  size_t count_ = 0;
};

}  // namespace ph::filter
