#include "core/filter/prefilter.h"

#include <algorithm>
#include <bit>
#include <cstring>

#include "base/ascii.h"

namespace ph::filter {
namespace {

/// The least range that has each byte of a class, after `fold` is set in that byte.
struct ByteRange {
  ByteRange(const ByteClass& bytes, uint8_t fold_bit) : fold(fold_bit) {
    ByteClass accepted;
    for (size_t value = 0; value < bytes.size(); ++value) {
      if (!bytes[value]) continue;
      low = std::min(low, static_cast<uint8_t>(value | fold));
      high = std::max(high, static_cast<uint8_t>(value | fold));
    }
    for (size_t value = 0; value < bytes.size(); ++value)
      accepted[value] = (value | fold) >= low && (value | fold) <= high;
    share = frequency(accepted);
  }

  uint8_t fold, low = UINT8_MAX, high = 0;
  double share;
};

}  // namespace

Prefilter::Prefilter(ByteView pattern, Alphabet alphabet) : sees_line_ends_(pattern.contains('$')) {
  PatternFacts facts = facts_of(pattern, alphabet);
  size_min_ = facts.size_min;
  for (size_t value = 0; value < in_match_.size(); ++value) in_match_[value] = facts.bytes[value];
  for (ClassSequence& classes : facts.clues) {
    std::vector<ByteRange> ranges;
    for (const ByteClass& bytes : classes)
      ranges.push_back(std::ranges::min(ByteRange(bytes, 0), ByteRange(bytes, 'a' - 'A'), {}, &ByteRange::share));
    Clue& clue = clues_.emplace_back();
    clue.classes = std::move(classes);
    for (Probe& probe : clue.probes) {
      const auto rarest = std::ranges::min_element(ranges, {}, &ByteRange::share);
      const auto width = static_cast<uint8_t>(rarest->high - rarest->low);
      probe = {Vector{} + rarest->fold, Vector{} + rarest->low, Vector{} + width,
               static_cast<size_t>(rarest - ranges.begin())};
      rarest->share += 1;  // only a short clue uses a class twice
    }
  }
}

bool Prefilter::ends_like_backslash(char byte) const {
  return !clues_.empty() && !sees_line_ends_ && !in_match_['\\'] && !in_match_[static_cast<uint8_t>(byte)] &&
         !is_alnum_or(byte, "_");
}

std::vector<ClassSequence> Prefilter::clues() const {
  std::vector<ClassSequence> out;
  for (const Clue& clue : clues_) out.push_back(clue.classes);
  return out;
}

bool Prefilter::Clue::is_at(const char* bytes) const {
  for (const ByteClass& each : classes)
    if (!each[static_cast<uint8_t>(*bytes++)]) return false;
  return true;
}

size_t Prefilter::Clue::find(ByteView text, Extent starts) const {
  static_assert(std::endian::native == std::endian::little, "the lowest bits of a word are its first byte");
  const size_t reach = sizeof(Vector) + classes.size() - 1;
  if (text.size() < reach) {
    for (size_t at = starts.begin; at < starts.end; ++at)
      if (is_at(&text[at])) return at;
    return SIZE_MAX;
  }
  const size_t last_block = text.size() - reach;  // it overlaps the block before it
  for (size_t next = starts.begin; next < starts.end; next += sizeof(Vector)) {
    const size_t block = std::min(next, last_block);
    const auto accepts = [bytes = text.data() + block](const Probe& probe) {
      Vector loaded;
      std::memcpy(&loaded, bytes + probe.offset, sizeof loaded);
      return (loaded | probe.fold) - probe.low <= probe.width;
    };
    const auto hits =
        std::bit_cast<std::array<uint64_t, 2>>(accepts(probes[0]) & accepts(probes[1]) & accepts(probes[2]));
    if ((hits[0] | hits[1]) == 0) [[likely]]
      continue;
    size_t first = block;
    for (const uint64_t word : {hits[0], hits[1]}) {
      for (uint64_t bits = word & 0x0101010101010101; bits != 0; bits &= bits - 1) {
        const size_t at = first + static_cast<size_t>(std::countr_zero(bits)) / 8;
        if (at >= next && at < starts.end && is_at(text.data() + at)) return at;
      }
      first += sizeof word;
    }
  }
  return SIZE_MAX;
}

size_t Prefilter::find_clue(ByteView text, Extent range) const {
  // Without stages, an absent clue would cost the rest of the text for each occurrence of another one.
  constexpr size_t kStage = 512;
  size_t found = range.end;
  for (size_t stage = range.begin; stage < found; stage += kStage) {
    for (const Clue& clue : clues_) {
      if (clue.classes.size() > range.size()) continue;
      const size_t end = std::min(std::min(found, stage + kStage), range.end - clue.classes.size() + 1);
      found = std::min(found, clue.find(text, {stage, end}));
    }
  }
  return found;
}

Extent Prefilter::widen(ByteView text, Extent part, Extent range) const {
  if (clues_.empty()) return range;
  const auto in_match = [this, bytes = text.data()](size_t at) { return in_match_[static_cast<uint8_t>(bytes[at])]; };
  while (part.begin > range.begin && in_match(part.begin - 1)) --part.begin;
  while (part.end < range.end && in_match(part.end)) ++part.end;
  return part;
}

std::optional<Extent> Prefilter::find(ByteView text, Extent range) const {
  while (range.begin < range.end && range.size() >= size_min_) {
    if (clues_.empty()) return range;
    const size_t clue = find_clue(text, range);
    if (clue == range.end) break;
    const Extent candidate = widen(text, {clue, clue + 1}, range);
    if (candidate.size() >= size_min_) return candidate;
    range.begin = candidate.end;
  }
  return std::nullopt;
}

}  // namespace ph::filter
