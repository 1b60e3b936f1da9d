#include "base/saved_text.h"

#include <algorithm>
#include <optional>
#include "base/utf8.h"

namespace ph {
namespace {

using namespace std::string_view_literals;

constexpr std::string_view kUtf8Mark = "\xEF\xBB\xBF", kLittleMark = "\xFF\xFE", kBigMark = "\xFE\xFF";

std::optional<std::string> from_utf16(std::string_view marked) {
  std::string out;
  if (!append_from_utf16(out, marked, byte_order_mark(marked) == ByteOrderMark::utf16be)) return std::nullopt;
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

ByteOrderMark byte_order_mark(std::string_view bytes) {
  if (bytes.starts_with(kLittleMark)) return ByteOrderMark::utf16le;
  if (bytes.starts_with(kBigMark)) return ByteOrderMark::utf16be;
  return bytes.starts_with(kUtf8Mark) ? ByteOrderMark::utf8 : ByteOrderMark::none;
}

bool has_utf16_mark(std::string_view bytes) {
  return bytes.starts_with(kLittleMark) || bytes.starts_with(kBigMark);
}

std::string_view without_utf8_mark(std::string_view text) {
  return text.substr(text.starts_with(kUtf8Mark) ? kUtf8Mark.size() : 0);
}

bool append_from_utf16(std::string& out, std::string_view bytes, bool big_endian) {
  const auto unit = [&](size_t at) -> char16_t {
    if (at + 1 >= bytes.size()) return 0;
    return static_cast<uint8_t>(bytes[at + !big_endian]) << 8 | static_cast<uint8_t>(bytes[at + big_endian]);
  };
  bool valid = bytes.size() % 2 == 0;
  for (size_t at = 0; at + 1 < bytes.size();) {
    // Half of a pair replaces only itself. The library's own loop would also drop the character behind it.
    const char16_t units[] = {unit(at), unit(at + 2)};
    const Character next = first_utf16_character({units, 2});
    append_utf8(out, next.size > 0 ? next.point : kReplacementCharacter);
    valid = valid && next.size > 0;
    at += 2 * std::max<size_t>(next.size, 1);
  }
  if (bytes.size() % 2 != 0) append_utf8(out, kReplacementCharacter);
  return valid;
}

Result<std::string> decode_text(std::string bytes) {
  if (bytes.starts_with("\xFF\xFE\0\0"sv) || bytes.starts_with("\0\0\xFE\xFF"sv))
    return fail(kBadText, "the text is in UTF-32; save it as UTF-8");
  if (has_utf16_mark(bytes)) {
    auto converted = from_utf16(bytes);
    if (!converted) return fail(kBadText, "the text begins as UTF-16, but is damaged; save it as UTF-8");
    bytes = std::move(*converted);
  }
  if (const size_t zero = bytes.find('\0'); zero != bytes.npos) {
    const auto line = 1 + std::count(bytes.begin(), bytes.begin() + static_cast<ptrdiff_t>(zero), '\n');
    return fail(kBadText, "line " + std::to_string(line) +
                              " has a zero byte; save the text as UTF-8, or as UTF-16 with a byte order mark");
  }
  if (!bytes.contains('\n')) std::ranges::replace(bytes, '\r', '\n');
  remove_marks(bytes);
  return bytes;
}

std::string_view missing_utf16_mark(std::string_view bytes) {
  if (bytes.size() < 2 || (bytes[0] == 0) == (bytes[1] == 0)) return {};
  return bytes[0] == 0 ? kBigMark : kLittleMark;
}

Result<std::string> decode_installed_text(std::string bytes) {
  bytes.insert(0, missing_utf16_mark(bytes));
  return decode_text(std::move(bytes));
}

std::string decode_secret(std::string bytes) {
  // Random bytes can begin like UTF-16, but its characters would not all be below U+0100.
  if (has_utf16_mark(bytes) && static_cast<size_t>(std::ranges::count(bytes, '\0')) + 1 >= bytes.size() / 2)
    bytes = from_utf16(bytes).value_or(bytes);
  std::string secret(without_utf8_mark(bytes));
  while (secret.ends_with('\n') || secret.ends_with('\r')) secret.pop_back();
  return secret;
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
