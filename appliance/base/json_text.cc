#include "base/json_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstring>

#include <charconv>
#include "base/json_lanes.h"
#include "base/utf8.h"

namespace ph {
namespace {

/// Writes at most six bytes, and returns their end.
char* write_escaped(char* to, unsigned char c) {
  if (c >= 0x80) return std::copy_n("\xEF\xBF\xBD", 3, to);
  *to++ = '\\';
  if (c == '\n' || c == '"' || c == '\\') {
    *to++ = c == '\n' ? 'n' : static_cast<char>(c);
    return to;
  }
  to = std::copy_n("u000", c < 0x10 ? 4 : 3, to);
  return std::to_chars(to, to + 2, c, 16).ptr;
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

/// Outputs call this for each event. It takes about 320 instructions, and {fmt} with a compiled format 1,400.
void append_rfc3339(std::string& out, std::chrono::sys_seconds time, uint32_t nanoseconds, size_t digits) {
  const auto day = std::chrono::floor<std::chrono::days>(time);
  const auto of_day = static_cast<uint32_t>((time - day).count());
  const std::chrono::year_month_day date(day);
  auto text = std::to_array("0000-00-00T00:00:00.000000000Z");
  const auto put_pair = [&text](size_t at, uint32_t number) {
    text[at] = static_cast<char>('0' + number / 10);
    text[at + 1] = static_cast<char>('0' + number % 10);
  };
  const auto year = static_cast<uint32_t>(static_cast<int>(date.year()));
  put_pair(0, year / 100);
  put_pair(2, year % 100);
  put_pair(5, static_cast<unsigned>(date.month()));
  put_pair(8, static_cast<unsigned>(date.day()));
  put_pair(11, of_day / 3600);
  put_pair(14, of_day / 60 % 60);
  put_pair(17, of_day % 60);
  // The leading 1 keeps the zeros, and then becomes the point.
  std::to_chars(&text[19], &text[29], 1'000'000'000 + nanoseconds);
  text[19] = '.';
  const size_t end = digits == 0 ? 19 : 20 + digits;
  text[end] = 'Z';
  ByteView written(text.data(), end + 1);
  if (year > 9999) {  // also a negative one
    out += fmt::format("{:04}", static_cast<int>(date.year()));
    written.remove_prefix(4);
  }
  out.append(written);
}

std::string to_rfc3339(WallTime t, size_t digits) {
  const auto seconds = std::chrono::floor<std::chrono::seconds>(t);
  std::string out;
  append_rfc3339(out, seconds, static_cast<uint32_t>(std::chrono::nanoseconds(t - seconds).count()), digits);
  return out;
}

}  // namespace ph
