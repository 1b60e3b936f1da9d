#include "core/intake/json_parts.h"

#include <algorithm>

#include "codec/json/escape.h"

namespace ph::intake {

ByteView without_json_space(ByteView text) {
  constexpr ByteView kSpace = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
  return text.substr(0, text.find_last_not_of(kSpace) + 1);
}

std::optional<size_t> json_string_size(ByteView text) {
  if (!text.starts_with('"')) return std::nullopt;
  for (size_t i = 1; i < text.size() && text[i] != '\n'; ++i) {
    if (text[i] == '"') return i + 1;
    if (text[i] == '\\') ++i;
  }
  return std::nullopt;
}

std::optional<size_t> for_each_json_part(ByteView text, const std::function<bool(ByteView part)>& visit) {
  if (!text.starts_with('[') && !text.starts_with('{')) return std::nullopt;
  const char closing = text.starts_with('[') ? ']' : '}';
  for (size_t i = 1, begin = 1, depth = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '"') {
      const auto size = json_string_size(text.substr(i));
      if (!size) return std::nullopt;
      i += *size - 1;
    } else if (c == '[' || c == '{') {
      ++depth;
    } else if (depth > 0) {
      if (c == ']' || c == '}') --depth;
    } else if (c == ',' || c == closing) {
      const ByteView part = without_json_space(text.substr(begin, i - begin));
      const bool has_no_parts = c == closing && begin == 1 && part.empty();
      if (!has_no_parts && !visit(part)) return std::nullopt;
      if (c == closing) return i + 1;
      begin = i + 1;
    }
  }
  return std::nullopt;
}

std::optional<std::string> without_half_pairs(ByteView text) {
  std::optional<std::string> out;
  for (size_t at = text.find('\\'); at != ByteView::npos; at = text.find('\\', at + 2)) {
    const EscapedCharacter escape = escaped_character(text.substr(at));
    if (escape.size > kUnitEscapeBytes) at += kUnitEscapeBytes;  // the second half of a pair
    if (!escape.half_pair) continue;
    if (!out) out.emplace(text);
    out->replace(at, kUnitEscapeBytes, R"(\ufffd)");
  }
  return out;
}

}  // namespace ph::intake
