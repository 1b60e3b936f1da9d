#include "core/agent/line_encoding.h"

#include "base/saved_text.h"

namespace ph::agent {

Encoding encoding_of(ByteView first_bytes, Encoding configured) {
  if (configured == Encoding::raw) return configured;
  const ByteOrderMark mark = byte_order_mark(first_bytes);
  if (mark == ByteOrderMark::utf16le) return Encoding::utf16le;
  if (mark == ByteOrderMark::utf16be) return Encoding::utf16be;
  return mark == ByteOrderMark::utf8 ? Encoding::utf8 : configured;
}

size_t line_size(ByteView bytes, uint64_t position, Encoding encoding) {
  const bool big = encoding == Encoding::utf16be;
  for (size_t at = bytes.find('\n'); at != ByteView::npos; at = bytes.find('\n', at + 1)) {
    if (!is_utf16(encoding)) return at + 1;
    if (((position + at) % 2 == 1) != big) continue;
    if (big && at > 0 && bytes[at - 1] == '\0') return at + 1;
    if (!big && at + 1 < bytes.size() && bytes[at + 1] == '\0') return at + 2;
  }
  return 0;
}

void append_decoded(std::string& out, ByteView bytes, uint64_t position, Encoding encoding) {
  if (!is_utf16(encoding))
    out.append(bytes);
  else if (!bytes.empty())
    append_from_utf16(out, bytes.substr(position % 2), encoding == Encoding::utf16be);
}

ByteView without_line_marks(ByteView line, Encoding encoding) {
  if (line.ends_with('\n')) line.remove_suffix(1);
  if (encoding == Encoding::raw) return line;
  if (line.ends_with('\r')) line.remove_suffix(1);
  return without_utf8_mark(line);
}

}  // namespace ph::agent
