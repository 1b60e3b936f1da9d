#include "core/filter/decoded.h"

#include <algorithm>
#include <utility>

#include "base/result.h"
#include "base/utf8.h"

namespace ph::filter {

Decoded::Decoded(ByteView source, Encode encode) : source_(source), encode_(std::move(encode)) {
  PH_ASSERT(source.size() <= UINT32_MAX / 4, "no event has 1 GiB");
}

void Decoded::copy(Extent part) {
  if (part.size() == 0) return;
  runs_.push_back({static_cast<uint32_t>(text_.size()), static_cast<uint32_t>(part.begin), 1, 1, 1});
  text_.append(part.of(source_));
}

void Decoded::put(Extent part, ByteView bytes) {
  const Run run{static_cast<uint32_t>(text_.size()), static_cast<uint32_t>(part.begin),
                static_cast<uint32_t>(bytes.size()), static_cast<uint32_t>(part.size()), 0};
  text_.append(bytes);
  if (!runs_.empty() && runs_.back().size == run.size && runs_.back().source_size == run.source_size) {
    Run& last = runs_.back();
    const uint32_t characters = (run.place - last.place) / run.size;
    if (characters == 1) last.stride = run.source - last.source;
    if (last.source + characters * last.stride == run.source) return;
  }
  runs_.push_back(run);
}

void Decoded::put(Extent part, char32_t character) {
  std::string bytes;
  append_utf8(bytes, character);
  put(part, bytes);
}

Extent Decoded::character_at(size_t place) const {
  PH_ASSERT(place < text_.size(), "the place lies in the text");
  const Run& run = *(std::ranges::upper_bound(runs_, place, {}, &Run::place) - 1);
  const size_t begin = run.source + (place - run.place) / run.size * run.stride;
  return {begin, begin + run.source_size};
}

size_t Decoded::to_source(size_t place) const {
  return place < text_.size() ? character_at(place).begin : source_.size();
}

Secret Decoded::to_source(Secret secret) const {
  Extent place{character_at(secret.begin).begin, character_at(secret.end - 1).end};
  std::string replacement = encode_ ? encode_(secret.replacement, place) : std::move(secret.replacement);
  return {place.begin, place.end, std::move(replacement)};
}

}  // namespace ph::filter
