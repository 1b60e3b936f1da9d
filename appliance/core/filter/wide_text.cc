#include "core/filter/wide_text.h"

#include <algorithm>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "base/utf8.h"

namespace ph::filter {
namespace {

/// Returns the number of zeros behind the byte at `at` if they can belong to its character, or else 0.
size_t zeros_behind(ByteView bytes, size_t at) {
  const ByteView next = bytes.substr(at + 1, 4);
  const size_t zeros = std::min(next.find_first_not_of('\0'), next.size());
  return zeros == 1 || zeros == 3 ? zeros : 0;
}

Decoded without_zeros(ByteView bytes) {
  // The zeros before the first character of a secret and behind its last one stay, whichever of them belong to it.
  Decoded out(bytes, [bytes](ByteView replacement, Extent place) {
    const size_t zeros = zeros_behind(bytes, place.begin);
    std::string wide;
    for (const char c : replacement) wide.append(wide.empty() ? 0 : zeros, '\0').push_back(c);
    return wide;
  });
  for (size_t at = 0; at < bytes.size(); ++at)
    if (bytes[at] != '\0') out.put({at, at + 1}, bytes.substr(at, 1));
  return out;
}

struct WideEncoding {
  size_t unit_size;
  bool big_endian;

  size_t shift(size_t byte) const { return 8 * (big_endian ? unit_size - 1 - byte : byte); }

  char32_t unit(ByteView bytes) const {
    char32_t out = 0;
    for (size_t i = 0; i < unit_size; ++i) out |= char32_t{static_cast<uint8_t>(bytes[i])} << shift(i);
    return out;
  }

  /// The size of the result is in bytes.
  Character first(ByteView bytes) const {
    const char32_t point = unit(bytes);
    if (unit_size == 4)
      return point <= 0x10FFFF && (point < 0xD800 || point > 0xDFFF) ? Character{point, 4} : Character{};
    const char16_t units[] = {static_cast<char16_t>(point),
                              static_cast<char16_t>(bytes.size() >= 4 ? unit(bytes.substr(2)) : 0)};
    const Character character = first_utf16_character({units, 2});
    return {character.point, 2 * character.size};
  }

  /// A character of a replacement becomes "*" if it needs two units, or has the byte of a newline.
  std::string encode(ByteView text) const {
    std::string out;
    while (!text.empty()) {
      const Character character = first_character(text);
      char32_t point = character.point;
      if (character.size == 0 || point > 0xFFFF || point % 256 == '\n' || point / 256 == '\n') point = U'*';
      for (size_t i = 0; i < unit_size; ++i) out.push_back(static_cast<char>(point >> shift(i)));
      text.remove_prefix(std::max<size_t>(character.size, 1));
    }
    return out;
  }
};

/// Returns nullopt unless the bytes are text in this encoding, with a byte order mark or with ASCII in it. The wrong
/// byte order turns "p" into U+7000, so the right one has more ASCII than such characters.
std::optional<Decoded> decode_wide(ByteView bytes, WideEncoding encoding, size_t first) {
  if (bytes.size() < first + 2 * encoding.unit_size) return std::nullopt;
  const bool marked = encoding.unit(bytes.substr(first)) == 0xFEFF;
  Decoded out(bytes, [bytes, encoding](ByteView replacement, Extent& place) {
    // If both byte orders find a secret, they disagree about the zeros at its ends. So those stay in the source.
    std::string wide = encoding.encode(replacement);
    for (; wide.starts_with('\0') && place.size() > 1 && bytes[place.begin] == '\0'; ++place.begin) wide.erase(0, 1);
    for (; wide.ends_with('\0') && place.size() > 1 && bytes[place.end - 1] == '\0'; --place.end) wide.pop_back();
    return wide;
  });
  size_t ascii = 0, swapped = 0, flaws = 0;
  for (size_t at = first + (marked ? encoding.unit_size : 0); at + encoding.unit_size <= bytes.size();) {
    auto [point, size] = encoding.first(bytes.substr(at));
    const bool control = point < ' ' && !ByteView("\t\n\r\x1b").contains(static_cast<char>(point));
    if (size == 0 || control) ++flaws;
    if (flaws > 1 + bytes.size() / encoding.unit_size / 8) return std::nullopt;  // binary data
    if (size == 0) std::tie(point, size) = std::pair(kReplacementCharacter, encoding.unit_size);
    ascii += !control && point < 0x80;
    swapped += point > 0 && point < 0x8000 && point % 256 == 0;
    out.put({at, at + size}, point);
    at += size;
  }
  return marked || ascii > swapped ? std::optional(std::move(out)) : std::nullopt;
}

bool is_only_ascii(ByteView text) {
  return std::ranges::all_of(text, [](char c) { return static_cast<uint8_t>(c) < 0x80; });
}

}  // namespace

bool has_wide_text(ByteView bytes) {
  constexpr size_t kCharacters = 4;
  const size_t first_zero = bytes.find('\0');
  if (first_zero == ByteView::npos) return false;
  size_t run = 0;
  for (size_t at = std::max<size_t>(first_zero, 1) - 1; at < bytes.size(); ++at) {
    run = bytes[at] >= ' ' && bytes[at] <= '~' ? run + 1 : 0;
    if (run == kCharacters) return true;
    const size_t zeros = run > 0 ? zeros_behind(bytes, at) : 0;
    if (zeros == 0) run = 0;
    at += zeros;
  }
  return false;
}

std::vector<Decoded> from_wide_text(ByteView bytes) {
  std::vector<Decoded> out;
  const bool marked = bytes.starts_with("\xFF\xFE") || bytes.starts_with("\xFE\xFF");
  // One zero at the end is that of a C string.
  if (!marked && !bytes.substr(0, bytes.size() - 1).contains('\0')) return out;
  const bool has_ascii = has_wide_text(bytes);
  const auto add = [&](WideEncoding encoding, size_t first) {
    auto text = decode_wide(bytes, encoding, first);
    const bool decoded = text.has_value();
    if (decoded && !(has_ascii && is_only_ascii(text->text()))) out.push_back(std::move(*text));
    return decoded;
  };
  const auto add_both = [&](size_t unit_size, size_t little_first, size_t big_first) {
    const bool little = add({unit_size, false}, little_first);
    return add({unit_size, true}, big_first) || little;
  };
  // In little-endian order, a line that follows the byte of a newline begins with the zeros of that newline. Behind a
  // header in ASCII, the text can begin at any place.
  const size_t odd = bytes.size() % 2;
  if (!add_both(4, bytes.size() % 4, 0) && !add_both(2, odd, 0)) add_both(2, 1 - odd, 1);
  if (has_ascii) out.push_back(without_zeros(bytes));
  return out;
}

}  // namespace ph::filter
