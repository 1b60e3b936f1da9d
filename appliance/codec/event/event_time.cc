#include "codec/event/event_time.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>

#include "base/ascii.h"
#include "base/json_text.h"
#include "codec/json/scan.h"

namespace ph::event {
namespace {

constexpr int64_t kSecondNs = 1'000'000'000;

/// Returns a number that is too large for each part of a time unless two digits are at this place.
int two_digits(ByteView text, size_t at) {
  constexpr int kInvalid = 10'000;
  if (at + 2 > text.size() || !is_digit(text[at]) || !is_digit(text[at + 1])) return kInvalid;
  return (text[at] - '0') * 10 + (text[at + 1] - '0');
}

/// Removes a leading fraction, and returns it in billionths.
int64_t take_fraction(ByteView& text) {
  if (text.size() < 2 || (text[0] != '.' && text[0] != ',') || !is_digit(text[1])) return 0;
  int64_t out = 0;
  size_t end = 1;
  for (; end < text.size() && is_digit(text[end]); ++end)
    if (end <= 9) out = out * 10 + (text[end] - '0');
  text.remove_prefix(end);
  for (; end <= 9; ++end) out *= 10;
  return out;
}

/// Returns the minutes east of UTC.
std::optional<int> zone_minutes(ByteView zone) {
  if (zone.starts_with(' ')) zone.remove_prefix(1);
  if (zone == "Z" || zone == "z" || zone == "UTC") return 0;
  const bool has_minutes = zone.size() == 5 || (zone.size() == 6 && zone[3] == ':');
  if ((zone.size() != 3 && !has_minutes) || (zone[0] != '+' && zone[0] != '-')) return std::nullopt;
  const int hours = two_digits(zone, 1), minutes = has_minutes ? two_digits(zone, zone.size() - 2) : 0;
  if (hours > 23 || minutes > 59) return std::nullopt;
  return (zone[0] == '-' ? -1 : 1) * (hours * 60 + minutes);
}

}  // namespace

std::optional<int64_t> parse_time(ByteView text) {
  constexpr size_t kSecondsEnd = 19;
  if (text.size() <= kSecondsEnd || text[4] != '-' || text[7] != '-' || text[13] != ':' || text[16] != ':' ||
      (text[10] != 'T' && text[10] != 't' && text[10] != ' '))
    return std::nullopt;
  const int year = two_digits(text, 0) * 100 + two_digits(text, 2), month = two_digits(text, 5);
  const int day = two_digits(text, 8), hour = two_digits(text, 11), minute = two_digits(text, 14);
  const int second = two_digits(text, 17);  // 60 in a leap second
  if (year < 1970 || year > 2261 || month > 12 || day > 31 || hour > 23 || minute > 59 || second > 60)
    return std::nullopt;
  const std::chrono::year_month_day date = std::chrono::year(year) / month / day;
  text.remove_prefix(kSecondsEnd);
  const int64_t fraction = take_fraction(text);
  const std::optional<int> zone = zone_minutes(text);
  if (!date.ok() || !zone) return std::nullopt;
  const int64_t days = std::chrono::sys_days(date).time_since_epoch().count();
  const int64_t time = (((days * 24 + hour) * 60 + minute - *zone) * 60 + second) * kSecondNs + fraction;
  return time >= 0 ? std::optional(time) : std::nullopt;
}

std::optional<int64_t> parse_epoch_time(ByteView text) {
  constexpr int64_t kEarliest = 100'000'000 * kSecondNs, kLatest = 9'000'000'000 * kSecondNs;
  // Java writes 1.7960832E9. Moving the point keeps the digits exact.
  std::string plain;
  if (const size_t mark = text.find_first_of("eE"); mark != ByteView::npos && mark > 2 && text[1] == '.') {
    const ByteView power = text.substr(mark + (text.substr(mark + 1).starts_with('+') ? 2 : 1));
    size_t shift = 0;
    if (std::from_chars(power.begin(), power.end(), shift).ptr != power.end() || shift > 18) return std::nullopt;
    text = plain.assign(text, 0, mark).erase(1, 1).append(shift, '0').insert(shift + 1, ".");
  }
  int64_t whole = 0;
  const char* const end = std::from_chars(text.data(), text.data() + text.size(), whole).ptr;
  text.remove_prefix(static_cast<size_t>(end - text.data()));
  const int64_t fraction = take_fraction(text);
  for (int64_t unit = kSecondNs; unit > 0 && text.empty(); unit /= 1000)
    if (whole >= kEarliest / unit && whole < kLatest / unit) return whole * unit + fraction / (kSecondNs / unit);
  return std::nullopt;
}

std::optional<int64_t> time_of_member(ByteView event, ByteView key) {
  JsonMember member{key};
  if (key.empty() || scan_json(event, {&member, 1}) == JsonCheck::invalid || member.value.empty()) return std::nullopt;
  const ByteView text = member.value.starts_with('"') ? between_quotes(member.value) : member.value;
  const auto written = parse_time(text);
  return written ? written : parse_epoch_time(text);
}

void append_time(std::string& out, int64_t time_ns) {
  append_rfc3339(out, std::chrono::sys_seconds(std::chrono::seconds(time_ns / kSecondNs)),
                 static_cast<uint32_t>(time_ns % kSecondNs), 9);
}

}  // namespace ph::event
