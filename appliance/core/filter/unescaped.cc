#include "core/filter/unescaped.h"

#include <algorithm>
#include <bit>

#include "base/result.h"
#include "base/utf8.h"
#include "codec/json/escape.h"

namespace ph::filter {
namespace {

/// `text` begins with a backslash. Returns the character, and the size of its escape, which is 0 if there is none.
Character read_escape(ByteView text) {
  constexpr ByteView kNames = R"("\nt/rbf')", kValues = "\"\\\n\t/\r\b\f'";
  if (text.size() < 2) return {};
  for (size_t i = 0; i < kNames.size(); ++i)
    if (text[1] == kNames[i]) return {static_cast<char32_t>(kValues[i]), 2};
  return escaped_character(text);
}

}  // namespace

Unescaped::Unescaped(ByteView source, std::pmr::memory_resource* memory, ByteView kept)
    : text_(source, memory), escapes_(memory) {
  PH_ASSERT(source.size() <= UINT32_MAX, "no event has 4 GiB");
  constexpr size_t kUsualEscapes = 16;
  escapes_.reserve(kUsualEscapes);
  size_t read = 0, written = 0;  // no character is longer than its escape
  for (size_t at = source.find('\\'); at != ByteView::npos; at = source.find('\\', std::max(at + 1, read))) {
    const Character escape = read_escape(source.substr(at));
    if (escape.size == 0) continue;
    if (escape.point < 0x80 && kept.contains(static_cast<char>(escape.point))) {
      ++at;  // the second backslash of a pair begins no escape
      continue;
    }
    written += source.copy(text_.data() + written, at - read, read);
    escapes_.push_back({static_cast<uint32_t>(written), static_cast<uint32_t>(at),
                        static_cast<uint8_t>(write_utf8(text_.data() + written, escape.point)),
                        static_cast<uint8_t>(escape.size)});
    written = escapes_.back().end();
    read = at + escape.size;
  }
  text_.resize(written + source.copy(text_.data() + written, ByteView::npos, read));
}

bool Unescaped::touches_escape(Extent part) const {
  const auto escape = std::ranges::lower_bound(escapes_, part.begin, {}, &Sequence::end);
  return escape != escapes_.end() && escape->place <= part.end;
}

Extent Unescaped::to_source(Extent part) const {
  const auto source_of = [this](size_t place, bool is_end) -> size_t {
    auto escape = std::ranges::lower_bound(escapes_, place, {}, &Sequence::place);
    if (escape == escapes_.begin()) return place;
    --escape;
    if (place >= escape->end()) return escape->source_end() + place - escape->end();
    return is_end ? escape->source_end() : escape->source;
  };
  return {source_of(part.begin, false), source_of(part.end, true)};
}

size_t Unescaped::from_source(size_t place) const {
  auto escape = std::ranges::lower_bound(escapes_, place, {}, &Sequence::source);
  if (escape == escapes_.begin()) return place;
  --escape;
  return escape->end() + place - std::min(place, escape->source_end());
}

std::optional<std::string> without_optional_escapes(ByteView source) {
  std::string flat;  // each optional escape has one backslash at most
  size_t copied = 0;
  for (size_t at = source.find('\\'), end = 0; at != ByteView::npos; at = source.find('\\', end)) {
    end = std::min(source.find_first_not_of('\\', at), source.size());
    const ByteView escape = source.substr(end - 1);
    const bool slash = escape.starts_with("\\/");
    if (!slash && !escaped_unit(escape)) continue;
    // Each level of nesting doubles all backslashes. So the lowest bit of their number counts those of the escape, and
    // the others are a backslash of the text.
    const size_t own = size_t{1} << std::countr_zero(end - at);
    flat.append(source.substr(copied, (slash ? at : end - own + 1) - copied));
    copied = end;
  }
  if (copied == 0) return std::nullopt;
  flat.append(source.substr(copied));
  return std::string(Unescaped(flat, std::pmr::new_delete_resource(), "\"\\\n\t\r\b\f'").text());
}

}  // namespace ph::filter
