// FileReports: the files that the scanner does not read, with their reasons, for the status, the alarms and the log.
// Each full scan makes the lists anew. Owned by the scanner.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "service/agent/generation_table.h"

namespace ph::agent {

class FileReports {
 public:
  explicit FileReports(const AgentOptions& options) : options_(options) {}

  void begin_scan();
  void end_scan() { scanning_ = false; }

  /// A source file that cannot be delivered now.
  void stays(const std::string& directory, const std::string& name, std::string_view reason);
  void unreadable(const std::string& directory, const std::string& name, const Error& error);
  /// A file or directory that could give a user access to foreign files, or that has no valid category. Raises an
  /// alarm.
  void refuse(const std::string& directory, const std::string& name, std::string_view reason);
  /// An entry that is no source file, because of its name or place.
  void skip(const std::string& directory, const std::string& name, std::string_view reason);
  /// Skips the files in a subdirectory of a category's directory, which the agent does not enter.
  void skip_nested(port::Directory& parent, const std::string& directory, const std::string& name);
  void log_once(std::string_view event, const std::string& path, std::string_view reason);

  void status(AgentStats& stats) const;
  SkippedFiles skipped() const;
  void add_alarms(std::vector<AgentAlarm>& to) const;

 private:
  struct List {
    std::map<std::string, std::string> reasons;  // by path; at most kStayingMax
    uint64_t total = 0;
  };
  bool add(List& list, std::string path, std::string_view reason) const;

  const AgentOptions& options_;
  List staying_;
  List unreadable_;
  List skipped_;
  std::map<std::string, std::string> refused_;
  std::set<std::string> logged_;
  size_t nested_left_ = 0;  // entries that skip_nested() may look at in this scan
  bool scanning_ = false;
};

}  // namespace ph::agent
