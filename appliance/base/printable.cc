#include "base/printable.h"

#include <cstdint>

#include <fmt/format.h>
#include "base/utf8.h"

namespace ph {
namespace {

bool is_control(char32_t c) {
  return c < 0x20 || (c >= 0x7F && c <= 0x9F) || c == 0x061C || c == 0x200E || c == 0x200F ||  // ALM, LRM, RLM
         (c >= 0x2028 && c <= 0x202E) || (c >= 0x2066 && c <= 0x2069);  // separators, embeddings, overrides, isolates
}

}  // namespace

void append_printable(std::string& out, ByteView text, ByteView quoted) {
  while (!text.empty()) {
    const Character c = first_character(text);
    if (c.size == 0 || c.point < 0x20 || c.point == 0x7F) {
      out += fmt::format("\\x{:02x}", static_cast<uint8_t>(text[0]));
    } else if (is_control(c.point)) {
      out += fmt::format("\\u{:04x}", uint32_t{c.point});
    } else {
      if (c.size == 1 && quoted.find(text[0]) != ByteView::npos) out += '\\';
      out += text.substr(0, c.size);
    }
    text.remove_prefix(c.size == 0 ? 1 : c.size);
  }
}

std::string printable_json(std::string json) {
  std::string out;
  size_t copied = 0;
  for (size_t at = 0; at < json.size();) {
    const Character c = first_character(ByteView(json).substr(at));
    if (c.size > 1 && is_control(c.point)) {
      out.append(json, copied, at - copied);
      out += fmt::format("\\u{:04x}", uint32_t{c.point});
      copied = at + c.size;
    }
    at += c.size == 0 ? 1 : c.size;
  }
  if (copied == 0) return json;
  return out.append(json, copied);
}

}  // namespace ph
