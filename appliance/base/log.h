// Structured logs: an event name in snake_case and past tense, then fields, one line in logfmt.
//   log_warn("target_became_unreachable", {{"upstream", name}, {"address", address}});
// critical: intake stopped, or data is at risk. error: an operator must act. warn: recovered. info: state changed,
// rare. debug: per connection. trace: per packet. Under journald each line begins with its priority (sd-daemon(3)) and
// has no time stamp. Never log payloads, passwords or tokens. Each event name is limited to kLogBurst lines per second;
// the next line contains the number of suppressed ones.
#pragma once

#include <concepts>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>

namespace ph {

enum class LogLevel { trace, debug, info, warn, error, off };

struct LogField {
  std::string_view key;
  std::string value;
  LogField(std::string_view k, std::string_view v) : key(k), value(v) {}
  LogField(std::string_view k, const char* v) : key(k), value(v) {}
  LogField(std::string_view k, std::string v) : key(k), value(std::move(v)) {}
  LogField(std::string_view k, bool v) : key(k), value(v ? "true" : "false") {}
  template <class T>
    requires(std::integral<T> && !std::same_as<T, bool>)
  LogField(std::string_view k, T v) : key(k), value(std::to_string(v)) {}
};
using LogFields = std::initializer_list<LogField>;

/// Sets the level, and whether journald reads the lines. Call it before other threads start.
void log_configure(LogLevel level, bool journald);
/// Returns the lines of a text, each with the priority "error" if journald reads them.
std::string log_lines(std::string_view text, bool journald);
/// Changes the level. Any thread may call it at any time.
void log_set_level(LogLevel level);
bool log_enabled(LogLevel level);
void log_write(LogLevel level, std::string_view event, LogFields fields);
/// Like log_write(), for a caller that limits the rate itself.
void log_write_unlimited(LogLevel level, std::string_view event, std::span<const LogField> fields);

/// Like log_error(), but with the priority "critical".
void log_critical(std::string_view event, LogFields fields);
inline void log_error(std::string_view event, LogFields f = {}) {
  log_write(LogLevel::error, event, f);
}
inline void log_warn(std::string_view event, LogFields f = {}) {
  log_write(LogLevel::warn, event, f);
}
inline void log_info(std::string_view event, LogFields f = {}) {
  log_write(LogLevel::info, event, f);
}
inline void log_debug(std::string_view event, LogFields f = {}) {
  if (log_enabled(LogLevel::debug)) log_write(LogLevel::debug, event, f);
}

}  // namespace ph
