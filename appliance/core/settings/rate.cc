#include "core/settings/rate.h"

#include <algorithm>
#include <charconv>
#include <string>

#include "core/settings/key.h"

namespace ph::settings {
namespace {

constexpr uint32_t kMinutesOfDay = 24 * 60;
constexpr std::string_view kMessagesUnit = "msg/s";
constexpr std::string_view kHoursShape =
    "write \"8MiB/s\", or { \"08:00-18:00\" = \"1MiB/s\", default = \"unlimited\" }; \"off\" sends nothing";

/// "HH:MM"; 24:00 is the end of the day.
std::optional<uint32_t> minute_of(std::string_view text) {
  if (text.size() != 5 || text[2] != ':') return std::nullopt;
  for (size_t i : {0, 1, 3, 4})
    if (text[i] < '0' || text[i] > '9') return std::nullopt;
  auto number = [&](size_t at) { return static_cast<uint32_t>((text[at] - '0') * 10 + (text[at + 1] - '0')); };
  uint32_t minute = number(0) * 60 + number(3);
  if (number(3) > 59 || minute > kMinutesOfDay) return std::nullopt;
  return minute;
}

bool read_one(const Value& value, const Field& field, std::optional<uint64_t>& into) {
  if (value.is(Value::Kind::string) && value.text == "unlimited") {
    into.reset();
    return true;
  }
  if (value.is(Value::Kind::string) && value.text == "off") {
    into = 0;
    return true;
  }
  if (value.is(Value::Kind::string) && value.text.ends_with(kMessagesUnit)) {
    uint32_t count = 0;
    const char* const end = value.text.data() + value.text.size();
    const std::string_view unit(std::from_chars(value.text.data(), end, count).ptr, end);
    if (count > 0 && unit.substr(unit.starts_with(' ') ? 1 : 0) == kMessagesUnit) {
      into = count;
      return true;
    }
    field.error(value.place, field.name() + " must be a whole number of messages above 0", "write \"100msg/s\"");
    return false;
  }
  auto rate = read_rate(value, field);
  if (!rate) return false;
  if (rate->value == 0) {  // for other keys 0 means unlimited; here that would be a trap
    field.error(value.place, field.name() + " is 0", "write \"off\" to send nothing, \"unlimited\" for no bound");
    return false;
  }
  into = rate->value;
  return true;
}

}  // namespace

bool RateSchedule::Hours::holds(uint32_t minute) const {
  return from < until ? minute >= from && minute < until : minute >= from || minute < until;
}

std::optional<uint64_t> RateSchedule::at(uint32_t minute) const {
  for (const Hours& h : hours)
    if (h.holds(minute)) return h.rate;
  return otherwise;
}

std::optional<RateSchedule::Hours> parse_hours(std::string_view text) {
  const size_t dash = text.find('-');
  const auto from = minute_of(text.substr(0, dash));
  const auto until = dash == text.npos ? std::nullopt : minute_of(text.substr(dash + 1));
  if (!from || !until || *from % kMinutesOfDay == *until % kMinutesOfDay) return std::nullopt;
  return RateSchedule::Hours{*from % kMinutesOfDay, *until % kMinutesOfDay, {}};
}

std::string write_rate_schedule(const RateSchedule& from) {
  const auto rate = [&from](const std::optional<uint64_t>& value) {
    if (!value) return in_quotes("unlimited");
    if (*value > 0 && from.in_messages) return in_quotes(std::to_string(*value).append(kMessagesUnit));
    return *value == 0 ? in_quotes("off") : in_quotes(format_size({*value}) + "/s");
  };
  if (from.hours.empty()) return from.otherwise ? rate(from.otherwise) : std::string();
  const auto time = [](uint32_t minute) {
    const auto two = [](uint32_t n) { return std::string(n < 10 ? "0" : "") + std::to_string(n); };
    return two(minute / 60) + ":" + two(minute % 60);
  };
  std::string out = "{ ";
  for (const RateSchedule::Hours& h : from.hours)
    out += in_quotes(time(h.from) + "-" + time(h.until)) + " = " + rate(h.rate) + ", ";
  return out + "default = " + rate(from.otherwise) + " }";
}

void read_rate_schedule(const Value& value, const Field& field, RateSchedule& into) {
  const auto in_messages = [](const Value& v) { return v.text.ends_with(kMessagesUnit); };
  into.in_messages = in_messages(value) || std::ranges::any_of(value.entries, in_messages, &Entry::value);
  for (const Entry& e : value.entries)
    if (into.in_messages && !in_messages(e.value) && e.value.text != "off" && e.value.text != "unlimited")
      field.error(e.value.place, field.name() + " has rates in bytes and in messages", "use one unit");
  if (!value.is(Value::Kind::table)) {
    read_one(value, field, into.otherwise);
    return;
  }
  for (const Entry& e : value.entries) {
    if (e.key == "default") {
      read_one(e.value, field, into.otherwise);
      continue;
    }
    const auto period = parse_hours(e.key);
    if (!period) {
      field.error(e.place, field.name() + " has no hours `" + e.key + "`", std::string(kHoursShape));
      continue;
    }
    RateSchedule::Hours hours = *period;
    for (const RateSchedule::Hours& other : into.hours)
      if (other.holds(hours.from) || hours.holds(other.from)) {
        field.error(e.place, field.name() + " has two rates for the same time");
        break;
      }
    if (read_one(e.value, field, hours.rate)) into.hours.push_back(hours);
  }
}

}  // namespace ph::settings
