#include "core/filter/clue_set.h"

#include <span>

namespace ph::filter {
namespace {

std::span<const ByteClass> rarest_window(std::span<const ByteClass> clue) {
  const auto chance = [](std::span<const ByteClass> window) {
    double out = 1;
    for (const ByteClass& bytes : window) out *= frequency(bytes);
    return out;
  };
  if (clue.size() <= ClueSet::kWidth) return clue;
  std::span<const ByteClass> best = clue.first(ClueSet::kWidth);
  for (; clue.size() >= best.size(); clue = clue.subspan(1))
    if (chance(clue.first(best.size())) < chance(best)) best = clue.first(best.size());
  return best;
}

}  // namespace

ClueSet::Buckets ClueSet::add(const std::vector<ClassSequence>& clues) {
  Buckets out = clues.empty() ? kAlways : 0;
  for (const ClassSequence& clue : clues) {
    const size_t bucket = count_++ % 8;
    out |= 1U << bucket;
    const auto window = rarest_window(clue);
    // A short clue begins with places that accept any byte, and also the lack of one before the text.
    const size_t padding = kWidth - window.size();
    for (size_t place = 0; place < kWidth; ++place) {
      const uint64_t bit = uint64_t{1} << (8 * place + bucket);
      if (place < padding) start_ &= ~bit;
      for (size_t value = 0; value < mismatches_.size(); ++value)
        if (place < padding || window[place - padding][value]) mismatches_[value] &= ~bit;
    }
  }
  return out;
}

ClueSet::Buckets ClueSet::scan(ByteView text) const {
  static_assert(kWidth == 5, "the upper four bytes of the state have the results of the last four bytes of the text");
  const auto of = [table = mismatches_.data()](char byte) { return table[static_cast<uint8_t>(byte)]; };
  uint64_t state = start_, missing = state;
  const char *at = text.data(), *const end = at + text.size();
  for (size_t steps = text.size() / 4; steps > 0; --steps, at += 4) {
    state = state << 32 | (((of(at[0]) << 8 | of(at[1])) << 8 | of(at[2])) << 8 | of(at[3]));
    missing &= state;
  }
  for (; at < end; ++at) state = state << 8 | of(*at);
  missing &= state;
  return kAlways | static_cast<uint8_t>(~(missing >> 32 & missing >> 40 & missing >> 48 & missing >> 56));
}

}  // namespace ph::filter
