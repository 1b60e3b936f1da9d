#include "core/filter/decoders.h"

#include <algorithm>
#include <bit>
#include <string>
#include <utility>
#include <vector>

#include "base/utf8.h"

namespace ph::filter {
namespace {

constexpr char kEscapeCharacter = '\x1b';

struct Control {
  Extent place;
  char value = 0;
};

void add_syslog_controls(ByteView bytes, std::vector<Control>& out) {
  for (size_t at = bytes.find("#0"); at != ByteView::npos && at + 4 <= bytes.size(); at = bytes.find("#0", at + 1)) {
    const int eights = bytes[at + 2] - '0', ones = bytes[at + 3] - '0';
    if (eights >= 0 && eights < 4 && ones >= 0 && ones < 8)
      out.push_back({{at, at + 4}, static_cast<char>(eights * 8 + ones)});
  }
}

void add_backslash_controls(ByteView bytes, std::vector<Control>& out) {
  constexpr std::pair<ByteView, char> kNames[] = {
      {"u0000", '\0'},           {"u001b", kEscapeCharacter}, {"u001B", kEscapeCharacter}, {"x1b", kEscapeCharacter},
      {"x1B", kEscapeCharacter}, {"033", kEscapeCharacter},   {"e", kEscapeCharacter}};
  for (size_t at = bytes.find('\\'), end = 0; at != ByteView::npos; at = bytes.find('\\', end)) {
    end = std::min(bytes.find_first_not_of('\\', at), bytes.size());
    const ByteView rest = bytes.substr(end);
    if (rest.starts_with('"') || (rest.starts_with('e') && !rest.starts_with("e["))) continue;
    // Each level of JSON in JSON doubles all backslashes, so the lowest bit of their number counts those of the escape.
    const size_t own = size_t{1} << std::countr_zero(end - at);
    for (const auto& [name, value] : kNames)
      if (rest.starts_with(name)) out.push_back({{end - own, end + name.size()}, value});
  }
}

/// `text` begins with the escape character. Returns the size of its sequence, or 0 if it is incomplete.
size_t sequence_size(ByteView text) {
  const bool has_parameters = text.substr(1).starts_with('[');
  const char least_final = has_parameters ? '@' : '0';
  size_t at = has_parameters ? 2 : 1;
  while (at < text.size() && text[at] >= ' ' && text[at] < least_final) ++at;
  return at < text.size() && text[at] >= least_final && text[at] <= '~' ? at + 1 : 0;
}

}  // namespace

std::optional<Decoded> with_control_characters(ByteView bytes) {
  std::vector<Control> controls;
  add_syslog_controls(bytes, controls);
  add_backslash_controls(bytes, controls);
  if (controls.empty()) return std::nullopt;
  std::ranges::sort(controls, {}, [](const Control& control) { return control.place.begin; });
  const auto zero = std::ranges::find(controls, '\0', &Control::value);
  Decoded out(bytes, [written = zero == controls.end() ? ByteView() : zero->place.of(bytes)](ByteView text, Extent) {
    std::string encoded;
    for (const char c : text) c == '\0' && !written.empty() ? encoded.append(written) : encoded.append(1, c);
    return encoded;
  });
  size_t copied = 0;
  for (const auto& [place, value] : controls) {
    out.copy({std::exchange(copied, place.end), place.begin});
    out.put(place, ByteView(&value, 1));
  }
  out.copy({copied, bytes.size()});
  return out;
}

std::optional<Decoded> without_colour_codes(ByteView bytes) {
  Decoded out(bytes);
  size_t copied = 0;
  for (size_t at = bytes.find(kEscapeCharacter); at != ByteView::npos; at = bytes.find(kEscapeCharacter, at + 1))
    if (const size_t size = sequence_size(bytes.substr(at)); size > 0) out.copy({std::exchange(copied, at + size), at});
  if (copied == 0) return std::nullopt;
  out.copy({copied, bytes.size()});
  return out;
}

std::optional<Decoded> without_line_ends(ByteView bytes) {
  const ByteView text = bytes.substr(0, bytes.find_last_not_of("\r\n") + 1);
  Decoded out(bytes);
  size_t copied = 0;
  for (size_t at = text.find("\r\n"); at != ByteView::npos; at = text.find("\r\n", at + 1))
    out.copy({std::exchange(copied, at + 1), at});
  if (copied == 0 && text.size() == bytes.size()) return std::nullopt;
  out.copy({copied, text.size()});
  return out;
}

std::optional<Decoded> from_latin1(ByteView bytes) {
  constexpr std::u16string_view kWindows = u"€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8DŽ\x8F\x90‘’“”•–—˜™š›œ\x9DžŸ";  // from 0x80 on
  static_assert(kWindows.size() == 32);
  if (is_utf8(bytes)) return std::nullopt;
  Decoded out(bytes);
  size_t copied = 0;
  for (size_t at = 0; at < bytes.size();) {
    if (const size_t size = first_character(bytes.substr(at)).size; size > 0) {
      at += size;
      continue;
    }
    const char32_t byte = static_cast<uint8_t>(bytes[at]);
    out.copy({copied, at});
    out.put({at, at + 1}, byte - 0x80 < kWindows.size() ? char32_t{kWindows[byte - 0x80]} : byte);
    copied = ++at;
  }
  out.copy({copied, bytes.size()});
  return out;
}

}  // namespace ph::filter
