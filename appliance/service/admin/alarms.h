// Alarms: conditions that an operator must handle, each with a stable code, a subject and the time of its begin. The
// loop of the event plane keeps the list for status, log, API and metrics. Its components report all present conditions
// each time they are asked: a condition that is reported for the first time raises an alarm, and one that is no longer
// reported ends it. Both are logged. Ended alarms stay in the history, at most kHistoryMax (alarm_history.h keeps them
// on disk). incidents.h reports past losses as conditions until an operator resolves them.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "service/admin/alarm_kinds.h"

namespace ph::admin {

struct Alarm {
  std::string code;
  std::string about;  // a route, an upstream, a directory; with the code it identifies the alarm
  std::string text;   // the cause
  WallTime since{};
  std::optional<WallTime> until = {};  // nullopt: the condition exists
  uint64_t count = 1;                  // in the report of an incident (incident_kinds.h): the total so far
};

class Alarms {
 public:
  static constexpr size_t kMax = 100;  // further ones are not listed: many alarms have few causes
  static constexpr size_t kHistoryMax = 500;

  /// `present`: all conditions, in the order to show. Sets a missing `since`. If two are equal, the first one counts.
  void update(std::vector<Alarm> present, WallTime now);
  const std::vector<Alarm>& list() const { return list_; }
  /// Ended alarms, the latest first.
  const std::deque<Alarm>& history() const { return history_; }
  void forget_history() {
    history_.clear();
    ++changes_;
  }
  /// Sets the history of an earlier run, the latest first.
  void restore(std::deque<Alarm> history) { history_ = std::move(history); }
  /// Sets the only callback for alarms that were raised, and for those that are over (Alarm::until).
  void on_change(std::function<void(const Alarm&)> changed) { changed_ = std::move(changed); }
  /// Returns a number that increases with each change of the list or history.
  uint64_t changes() const { return changes_; }

 private:
  const Alarm* find(const std::vector<Alarm>& in, const Alarm& what) const;
  void note(const Alarm& alarm);
  std::vector<Alarm> list_;
  std::deque<Alarm> history_;
  std::function<void(const Alarm&)> changed_;
  uint64_t changes_ = 0;
};

inline constexpr std::string_view kAlarmsPath = "/api/v5/alarms";

/// Removes the TOML table at the end of an alarm's text, and returns it as printable lines that an operator can copy.
/// Returns an empty string for the codes without a table, whose texts may contain line feeds from outside.
std::string take_table(std::string_view code, std::string& text);

/// For a terminal, from the JSON document of the API (alarms_api.h). Errors: admin.malformed.
Result<std::string> alarms_text(std::string_view json);

}  // namespace ph::admin
