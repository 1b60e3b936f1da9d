#include "base/saved_text.h"

#include <algorithm>
#include <optional>

namespace ph {
namespace {

using namespace std::string_view_literals;

constexpr std::string_view kUtf8Mark = "\xEF\xBB\xBF", kLittleMark = "\xFF\xFE", kBigMark = "\xFE\xFF";

void append_utf8(std::string& out, char32_t point) {
  const int rest = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  out += static_cast<char>(rest == 0 ? point : (0xFF80U >> rest & 0xFFU) | point >> 6 * rest);
  for (int i = rest; i-- > 0;) out += static_cast<char>(0x80U | (point >> 6 * i & 0x3FU));
}

std::optional<std::string> from_utf16(std::string_view bytes, bool big_endian) {
  std::string out;
  if (!append_from_utf16(out, bytes, big_endian)) return std::nullopt;
  return out;
}

/// Files that were joined have a mark at the beginning of each part.
void remove_marks(std::string& text) {
  if (!text.contains(kUtf8Mark)) return;
  size_t kept = 0;
  for (size_t at = 0; at < text.size();) {
    if ((kept == 0 || text[kept - 1] == '\n') && text.compare(at, kUtf8Mark.size(), kUtf8Mark) == 0)
      at += kUtf8Mark.size();
    else
      text[kept++] = text[at++];
  }
  text.resize(kept);
}

}  // namespace

bool append_from_utf16(std::string& out, std::string_view bytes, bool big_endian) {
  constexpr char32_t kReplacement = 0xFFFD;
  const auto unit = [&](size_t at) -> char32_t {
    return static_cast<uint8_t>(bytes[at + !big_endian]) << 8 | static_cast<uint8_t>(bytes[at + big_endian]);
  };
  bool valid = bytes.size() % 2 == 0;
  for (size_t at = 0; at + 1 < bytes.size(); at += 2) {
    char32_t point = unit(at);
    if (point >> 10 == 0x36 && at + 3 < bytes.size() && unit(at + 2) >> 10 == 0x37) {
      at += 2;
      point = 0x10000 + ((point & 0x3FFU) << 10 | (unit(at) & 0x3FFU));
    } else if (point >> 11 == 0x1B) {
      point = kReplacement;  // half of a surrogate pair
      valid = false;
    }
    append_utf8(out, point);
  }
  if (bytes.size() % 2 != 0) append_utf8(out, kReplacement);
  return valid;
}

Result<std::string> decode_text(std::string bytes) {
  if (bytes.starts_with("\xFF\xFE\0\0"sv) || bytes.starts_with("\0\0\xFE\xFF"sv))
    return fail(kBadText, "the text is in UTF-32; save it as UTF-8");
  // Without a mark, the first character of these files is ASCII.
  const bool big = bytes.starts_with(kBigMark) || (bytes.size() > 1 && bytes[0] == 0 && bytes[1] != 0);
  const bool little = bytes.starts_with(kLittleMark) || (bytes.size() > 1 && bytes[0] != 0 && bytes[1] == 0);
  if (big || little) {
    auto converted = from_utf16(bytes, big);
    if (!converted) return fail(kBadText, "the text begins as UTF-16, but is damaged; save it as UTF-8");
    bytes = std::move(*converted);
  }
  if (const size_t zero = bytes.find('\0'); zero != bytes.npos) {
    const auto line = 1 + std::count(bytes.begin(), bytes.begin() + static_cast<ptrdiff_t>(zero), '\n');
    return fail(kBadText, "line " + std::to_string(line) + " has a zero byte, so this is no text in UTF-8 or UTF-16");
  }
  if (!bytes.contains('\n')) std::ranges::replace(bytes, '\r', '\n');
  remove_marks(bytes);
  return bytes;
}

std::string decode_secret(std::string bytes) {
  // Random bytes can begin like UTF-16, but its characters would not all be below U+0100.
  const bool wide = (bytes.starts_with(kLittleMark) || bytes.starts_with(kBigMark)) &&
                    static_cast<size_t>(std::ranges::count(bytes, '\0')) + 1 >= bytes.size() / 2;
  if (wide) bytes = from_utf16(bytes, bytes.starts_with(kBigMark)).value_or(bytes);
  if (bytes.starts_with(kUtf8Mark)) bytes.erase(0, kUtf8Mark.size());
  while (bytes.ends_with('\n') || bytes.ends_with('\r')) bytes.pop_back();
  return bytes;
}

std::string_view without_blanks(std::string_view text) {
  constexpr std::string_view kBlanks = " \t\r";
  const size_t from = text.find_first_not_of(kBlanks);
  return from == text.npos ? std::string_view() : text.substr(from, text.find_last_not_of(kBlanks) + 1 - from);
}

std::string_view take_line(std::string_view& text) {
  const std::string_view line = text.substr(0, text.find('\n'));
  text.remove_prefix(std::min(line.size() + 1, text.size()));
  return line;
}

}  // namespace ph
