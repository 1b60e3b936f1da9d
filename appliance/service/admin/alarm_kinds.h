// The table of all alarm codes. The command line, the API, the dashboard and docs/reference/alarms.md show its rows.
// The codes are a contract with other programs: add rows, and never rename or remove one.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

namespace ph::admin {

enum class Severity : uint8_t {
  warning,
  error,     // an operator must act
  critical,  // intake stopped, or data is at risk
};
std::string_view name(Severity severity);

struct AlarmKind {
  std::string_view code;
  Severity severity;
  std::string_view cause;   // in general; Alarm::text has the details of one case
  std::string_view remedy;  // commands are in backticks
};

/// Returns all rows, sorted by their codes.
std::span<const AlarmKind> alarm_kinds();
/// Returns null for an unknown code, such as one of a newer node.
const AlarmKind* find_alarm_kind(std::string_view code);
/// Returns Severity::error for an unknown code.
Severity severity_of(std::string_view code);
/// Returns an empty string for an unknown code.
std::string_view remedy_of(std::string_view code);

}  // namespace ph::admin
