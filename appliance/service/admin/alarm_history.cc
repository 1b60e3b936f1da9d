#include "service/admin/alarm_history.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/log.h"
#include "base/stored_records.h"
#include "codec/json/read.h"
#include "service/admin/incident_kinds.h"
#include "service/admin/json_text.h"
#include "service/admin/resolvable.h"

namespace ph::admin {
namespace {

constexpr std::string_view kKey = stored::prefix("alarm_history");

boost::json::object record_of(const Alarm& a) {
  boost::json::object out{{"code", a.code}, {"about", a.about}, {"text", a.text}, {"since_ms", to_unix_ms(a.since)}};
  if (a.until) out["until_ms"] = to_unix_ms(*a.until);
  return out;
}

}  // namespace

void AlarmHistory::load(WallTime now) {
  const auto stored = store_.get(kKey);
  if (!stored) return log_warn("alarm_history_unreadable", {{"error", stored.error().to_string()}});
  if (!*stored) return;
  const boost::json::value parsed = parse_json(**stored);
  if (!parsed.is_object()) {
    stored::skipping("alarm_history", kKey);
    return log_warn("alarm_history_unreadable", {{"error", "no JSON object"}});
  }
  std::deque<Alarm> history;
  for_each_object(parsed.get_object(), "data", [&](const boost::json::object& row) {
    if (history.size() == Alarms::kHistoryMax) return;
    const auto time = [&](std::string_view key) { return from_unix_ms(static_cast<int64_t>(number_field(row, key))); };
    history.push_back({text_field(row, "code"), text_field(row, "about"), text_field(row, "text"), time("since_ms"),
                       row.contains("until_ms") ? time("until_ms") : now});
    if (!row.contains("until_ms") && is_resolvable(history.back().code)) interrupted_.push_back(history.back());
  });
  alarms_.restore(std::move(history));
}

void AlarmHistory::resume(std::vector<Alarm>& present, Instant now) {
  if (!resume_until_) resume_until_ = now + kResumeWithin;
  if (now > *resume_until_) interrupted_.clear();
  for (Alarm& alarm : present) {
    const auto is_same = [&alarm](const Alarm& other) {
      return other.code == alarm.code && other.about == alarm.about;
    };
    const auto earlier = std::ranges::find_if(interrupted_, is_same);
    if (earlier == interrupted_.end()) continue;
    alarm.since = earlier->since;
    interrupted_.erase(earlier);
    std::deque<Alarm> history = alarms_.history();
    std::erase_if(history, [&](const Alarm& ended) { return is_same(ended) && ended.since == alarm.since; });
    alarms_.restore(std::move(history));
  }
}

void AlarmHistory::save(Instant now, bool last) {
  if (alarms_.changes() == saved_ || *writing_) return;
  if (!last && saved_at_ && now - *saved_at_ < kSaveEvery) return;
  saved_ = alarms_.changes();
  saved_at_ = now;
  boost::json::array rows;
  for (const Alarm& a : alarms_.list())
    if (!find_incident_kind(a.code)) rows.push_back(record_of(a));  // an incident does not end with this run
  for (const Alarm& a : alarms_.history())
    if (rows.size() < Alarms::kHistoryMax) rows.push_back(record_of(a));
  port::WriteBatch entries;
  entries.put(std::string(kKey), json_text(boost::json::object{{"schema", 1}, {"data", std::move(rows)}}));
  *writing_ = true;
  committer_.request_alone(std::move(entries), [writing = writing_] { *writing = false; });
}

}  // namespace ph::admin
