#include "service/dashboard/history.h"

#include <algorithm>

#include "base/stored_records.h"
#include "service/admin/columns.h"

namespace ph::dashboard {
namespace {

constexpr uint8_t kHistoryVersion = stored::version("dashboard_history");
constexpr uint64_t kStepSeconds = 60;

struct Series {
  uint64_t first_minute;
  std::vector<Load> minutes = {};

  boost::json::array of(uint64_t Load::* member) const {
    boost::json::array out;
    for (const Load& minute : minutes) out.emplace_back(minute.*member);
    return out;
  }
};

constexpr admin::Column<Series> kHistoryColumns[] = {
    {"first_seconds", "integer", "Unix time of the first step.", PH_VALUE(row.first_minute * kStepSeconds)},
    {"step_seconds", "integer", "Each array has one number for each step.", PH_VALUE(kStepSeconds)},
    {"span_ms", "integer[]", "The measured time; 0: the node has no record.", PH_VALUE(row.of(&Load::span_ms))},
    {"events", "integer[]", "Events that entered a route.", PH_VALUE(row.of(&Load::events))},
    {"waiting_bytes", "integer[]", "The highest backlog of the node.", PH_VALUE(row.of(&Load::waiting_bytes))},
    {"gateways_waiting_bytes", "integer[]", "That of its online gateways together.",
     PH_VALUE(row.of(&Load::gateways_waiting_bytes))},
};

uint64_t minute_of(WallTime time) {
  return static_cast<uint64_t>(std::max<int64_t>(to_unix_ms(time), 0)) / 1000 / kStepSeconds;
}

}  // namespace

void Load::add(const Load& more) {
  span_ms += more.span_ms;
  events += more.events;
  waiting_bytes = std::max(waiting_bytes, more.waiting_bytes);
  gateways_waiting_bytes = std::max(gateways_waiting_bytes, more.gateways_waiting_bytes);
}

double Load::events_rate() const {
  return span_ms == 0 ? 0 : 1000 * static_cast<double>(events) / static_cast<double>(span_ms);
}

void History::add(const Load& load, WallTime now) {
  const uint64_t number = minute_of(now) / kMinutesInHour;
  const size_t minute = minute_of(now) % kMinutesInHour;
  Hour& hour = hours_[number % kSlots];
  if (hour.number != number) hour = {number, {}};
  if (hour.minutes.size() <= minute) hour.minutes.resize(minute + 1);
  hour.minutes[minute].add(load);
  changed_.set(number % kSlots);
}

Load History::at(uint64_t minute) const {
  const Hour& hour = hours_[minute / kMinutesInHour % kSlots];
  const bool known = hour.number == minute / kMinutesInHour && minute % kMinutesInHour < hour.minutes.size();
  return known ? hour.minutes[minute % kMinutesInHour] : Load();
}

boost::json::object History::document(WallTime now) const {
  const uint64_t last = minute_of(now);
  uint64_t first = last - std::min<uint64_t>(last, kMinutesShown - 1);
  while (first < last && at(first).span_ms == 0) ++first;
  Series series{first};
  for (uint64_t minute = first; minute <= last; ++minute) series.minutes.push_back(at(minute));
  return row_json(kHistoryColumns, series);
}

std::vector<http::Property> History::document_fields() {
  return fields_of(kHistoryColumns);
}

bool History::blank() const {
  Load all;
  for (const Hour& hour : hours_)
    for (const Load& minute : hour.minutes) all.add(minute);
  return all.events == 0 && all.waiting_bytes == 0 && all.gateways_waiting_bytes == 0;
}

std::map<size_t, std::string> History::take_changed() {
  std::map<size_t, std::string> out;
  for (size_t slot = 0; slot < kSlots; ++slot)
    if (changed_[slot]) out[slot] = static_cast<char>(kHistoryVersion) + peer::pack(hours_[slot]);
  changed_.reset();
  return out;
}

bool History::restore(ByteView record) {
  if (!record.starts_with(static_cast<char>(kHistoryVersion))) return false;
  auto hour = peer::unpack<Hour>(record.substr(1));
  if (!hour || hour->minutes.size() > kMinutesInHour) return false;
  Hour& slot = hours_[hour->number % kSlots];
  slot = std::move(*hour);
  return true;
}

}  // namespace ph::dashboard
