#include "base/json_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "base/json_lanes.h"
#include "base/utf8.h"

namespace ph {
namespace {

/// Writes at most six bytes, and returns their end.
char* write_escaped(char* to, unsigned char c) {
  constexpr ByteView kHex = "0123456789abcdef";
  if (c >= 0x80) return std::copy_n("\xEF\xBF\xBD", 3, to);
  *to++ = '\\';
  if (c == '\n' || c == '"' || c == '\\') {
    *to++ = c == '\n' ? 'n' : static_cast<char>(c);
    return to;
  }
  return std::ranges::copy(std::array{'u', '0', '0', kHex[c >> 4], kHex[c & 15]}, to).out;
}

}  // namespace

bool append_json_string(std::string& out, ByteView text) {
  // Each step copies all lanes, and keeps the plain ones. A buffer saves the call of append() for each escape.
  constexpr ptrdiff_t kFlushAt = 1024;
  std::array<char, kFlushAt + 2 * sizeof(JsonLanes)> buffer;
  char* to = buffer.data();
  bool valid = true;
  *to++ = '"';
  while (!text.empty()) {
    if (to - buffer.data() >= kFlushAt) {
      out.append(ByteView(buffer.data(), to));
      to = buffer.data();
    }
    const JsonLanes lanes = load_lanes(text);
    std::memcpy(to, &lanes, sizeof lanes);
    const size_t plain = plain_lanes(lanes);
    if (plain == sizeof lanes) {
      to += sizeof lanes;
      text.remove_prefix(sizeof lanes);
      continue;
    }
    to += plain;
    text.remove_prefix(plain);
    if (text.empty()) break;
    const auto c = static_cast<unsigned char>(text[0]);
    const size_t size = c >= 0x80 ? first_character(text).size : 0;
    to = size > 0 ? std::copy_n(text.data(), size, to) : write_escaped(to, c);
    valid = valid && (c < 0x80 || size > 0);
    text.remove_prefix(std::max<size_t>(size, 1));
  }
  *to++ = '"';
  out.append(ByteView(buffer.data(), to));
  return valid;
}

std::string to_rfc3339(WallTime t) {
  const auto day = std::chrono::floor<std::chrono::days>(t);
  const std::chrono::year_month_day date(day);
  const std::chrono::hh_mm_ss time(t - day);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", int(date.year()), unsigned(date.month()),
                     unsigned(date.day()), time.hours().count(), time.minutes().count(), time.seconds().count(),
                     time.subseconds().count());
}

}  // namespace ph
