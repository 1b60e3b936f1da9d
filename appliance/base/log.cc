#include "base/log.h"

#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <atomic>
#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <set>

#include <algorithm>
#include <deque>
#include "base/log_history.h"
#include "base/printable.h"
#include "base/utf8.h"

namespace ph {
namespace {

constexpr int kLogBurst = 20;     // lines per event name and second
constexpr size_t kLogHosts = 50;  // whose first line of a second passes beyond that
constexpr const char* kTimePattern = "%Y-%m-%dT%H:%M:%S.%e%z %v";

std::atomic<bool> for_journald{false};

/// Returns the name of a level with its priority for journald: "<4>warn ".
std::string_view head_of(LogLevel level) {
  switch (level) {
    case LogLevel::trace:
      return "<7>trace ";
    case LogLevel::debug:
      return "<7>debug ";
    case LogLevel::info:
      return "<6>info ";
    case LogLevel::warn:
      return "<4>warn ";
    case LogLevel::error:
    case LogLevel::off:
      return "<3>error ";
  }
  return "<3>error ";
}
constexpr std::string_view kCriticalHead = "<2>critical ";
constexpr size_t kPrioritySize = 3;

spdlog::level::level_enum to_spdlog(LogLevel level) {
  switch (level) {
    case LogLevel::trace:
      return spdlog::level::trace;
    case LogLevel::debug:
      return spdlog::level::debug;
    case LogLevel::info:
      return spdlog::level::info;
    case LogLevel::warn:
      return spdlog::level::warn;
    case LogLevel::error:
      return spdlog::level::err;
    case LogLevel::off:
      return spdlog::level::off;
  }
  return spdlog::level::info;
}

spdlog::logger& logger() {
  static auto instance = [] {
    auto made = std::make_shared<spdlog::logger>("posthouse", std::make_shared<spdlog::sinks::stderr_sink_mt>());
    made->set_pattern(kTimePattern);
    made->flush_on(spdlog::level::trace);
    return made;
  }();
  return *instance;
}

bool needs_quotes(std::string_view value) {
  if (value.empty()) return true;
  bool ascii = true;
  for (unsigned char c : value) {
    if (c <= ' ' || c == '"' || c == '=' || c == '\\' || c == 0x7F) return true;
    ascii = ascii && c < 0x80;
  }
  return !ascii && printable(value) != value;
}

void append_value(std::string& line, std::string_view value) {
  if (!needs_quotes(value)) {
    line += value;
    return;
  }
  line += '"';
  append_printable(line, value, "\"\\");
  line += '"';
}

struct Budget {
  int64_t second = 0;
  int used = 0;
  int suppressed = 0;
  std::set<std::string, std::less<>> hosts{};  // that have a line in this second
};

/// Returns the field "peer" without its port; empty without that field.
std::string_view host_in(LogFields fields) {
  const auto* const peer = std::ranges::find(fields, "peer", &LogField::key);
  return peer == fields.end() ? "" : std::string_view(peer->value).substr(0, peer->value.rfind(':'));
}

/// Returns true if this event may be written now. Sets `suppressed` to the number of lines suppressed before it.
/// One device in a loop of failed handshakes would hide all others, so the first line of each host passes.
bool admit(std::string_view event, std::string_view host, int& suppressed) {
  static std::mutex mutex;
  static std::map<std::string, Budget, std::less<>> budgets;
  auto second =
      std::chrono::duration_cast<std::chrono::seconds>(std::chrono::steady_clock::now().time_since_epoch()).count();
  std::lock_guard lock(mutex);
  auto it = budgets.find(event);
  if (it == budgets.end()) it = budgets.emplace(std::string(event), Budget{}).first;
  Budget& b = it->second;
  if (b.second != second) {
    b.second = second;
    b.used = 0;
    b.hosts.clear();
  }
  const bool first_of_host = !host.empty() && b.hosts.size() < kLogHosts && b.hosts.emplace(host).second;
  if (b.used >= kLogBurst && !first_of_host) {
    ++b.suppressed;
    return false;
  }
  ++b.used;
  suppressed = std::exchange(b.suppressed, 0);
  return true;
}

struct History {
  std::mutex mutex;
  std::deque<LogLine> lines;
  uint64_t written = 0;
};

History& history() {
  static History instance;
  return instance;
}

void remember(std::string_view level, std::string_view event, std::string_view fields) {
  LogLine line{0, std::chrono::floor<std::chrono::milliseconds>(std::chrono::system_clock::now()), level,
               std::string(event), std::string(beginning(fields, kLogHistoryFieldsMax))};
  History& all = history();
  const std::lock_guard lock(all.mutex);
  line.sequence = ++all.written;
  if (all.lines.size() == kLogHistoryLines) all.lines.pop_front();
  all.lines.push_back(std::move(line));
}

void emit(LogLevel level, std::string_view head, std::string_view event, std::span<const LogField> fields,
          int suppressed) {
  const std::string_view level_name = head.substr(kPrioritySize, head.size() - kPrioritySize - 1);
  if (!for_journald.load(std::memory_order_relaxed)) head.remove_prefix(kPrioritySize);
  std::string line(head);
  line += event;
  for (const LogField& f : fields) {
    line += ' ';
    line += f.key;
    line += '=';
    append_value(line, f.value);
  }
  if (suppressed) line += " suppressed=" + std::to_string(suppressed);
  remember(level_name, event, std::string_view(line).substr(std::min(line.size(), head.size() + event.size() + 1)));
  logger().log(to_spdlog(level), "{}", line);
}

void write_line(LogLevel level, std::string_view head, std::string_view event, LogFields fields) {
  int suppressed = 0;
  if (log_enabled(level) && admit(event, host_in(fields), suppressed)) emit(level, head, event, fields, suppressed);
}

}  // namespace

std::vector<LogLine> log_history(uint64_t after) {
  History& all = history();
  const std::lock_guard lock(all.mutex);
  return {std::ranges::upper_bound(all.lines, after, {}, &LogLine::sequence), all.lines.end()};
}

void log_configure(LogLevel level, bool journald) {
  for_journald = journald;
  logger().set_level(to_spdlog(level));
  logger().set_pattern(journald ? "%v" : kTimePattern);
}

std::string log_lines(std::string_view text, bool journald) {
  std::string out;
  for (const char c : text) {
    if (journald && (out.empty() || out.back() == '\n')) out += head_of(LogLevel::error).substr(0, kPrioritySize);
    out += c;
  }
  return out;
}

void log_set_level(LogLevel level) {
  logger().set_level(to_spdlog(level));
}

bool log_enabled(LogLevel level) {
  return logger().should_log(to_spdlog(level));
}

void log_write(LogLevel level, std::string_view event, LogFields fields) {
  write_line(level, head_of(level), event, fields);
}

void log_write_unlimited(LogLevel level, std::string_view event, std::span<const LogField> fields) {
  if (log_enabled(level)) emit(level, head_of(level), event, fields, 0);
}

void log_critical(std::string_view event, LogFields fields) {
  write_line(LogLevel::error, kCriticalHead, event, fields);
}

}  // namespace ph
