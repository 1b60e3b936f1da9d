#include "service/agent/file_reports.h"

#include "service/agent/source_options.h"

#include <algorithm>
#include <utility>

#include "base/log.h"

namespace ph::agent {
namespace {

constexpr size_t kLoggedMax = 4096;  // names remembered as logged; more: forgotten, and logged again
constexpr size_t kRefusedMax = 20;   // alarms of refused files and directories; the log names all
constexpr size_t kNestedMax = 1000;  // a further directory is reported in place of its files
constexpr std::string_view kNested =
    "deeper than the directory of a category; [[agent.directory]] reads trees of files";

}  // namespace

void FileReports::begin_scan() {
  staying_ = unreadable_ = skipped_ = {};
  refused_.clear();
  nested_left_ = kNestedMax;
  scanning_ = true;
}

/// Returns true if the path is in the list now. Between scans, a path beyond the list may have been counted before.
bool FileReports::add(List& list, std::string path, std::string_view reason) const {
  if (list.reasons.contains(path)) return true;
  const bool listed = list.reasons.size() < kStayingMax;
  list.total += listed || scanning_;
  if (listed) list.reasons.emplace(std::move(path), reason);
  return listed;
}

void FileReports::stays(const std::string& directory, const std::string& name, std::string_view reason) {
  std::string path = source_path(options_, directory, name);
  log_once("source_file_stays", path, reason);
  add(staying_, std::move(path), reason);
}

void FileReports::unreadable(const std::string& directory, const std::string& name, const Error& error) {
  stays(directory, name, error.to_string());
  add(unreadable_, source_path(options_, directory, name), error.detail);
}

void FileReports::refuse(const std::string& directory, const std::string& name, std::string_view reason) {
  stays(directory, name, reason);
  if (refused_.size() < kRefusedMax) refused_.try_emplace(source_path(options_, directory, name), reason);
}

void FileReports::skip(const std::string& directory, const std::string& name, std::string_view reason) {
  const std::string path = source_path(options_, directory, name);
  if (add(skipped_, path, reason)) log_once("source_file_skipped", path, reason);
}

void FileReports::skip_nested(port::Directory& parent, const std::string& directory, const std::string& name) {
  constexpr ptrdiff_t kDepthMax = 16;
  const bool enters = nested_left_ > 0 && std::ranges::count(directory, '/') < kDepthMax;
  const auto opened = enters ? parent.open_directory(name) : fail(port::file_errors::failed);
  const auto entries = opened ? (*opened)->list() : std::unexpected(opened.error());
  if (!entries) return skip(directory, name, kNested);
  nested_left_ -= std::min(nested_left_, entries->size() + 1);
  const std::string inner = directory + "/" + name;
  for (const port::DirectoryEntry& entry : *entries)
    if (entry.kind == port::FileKind::directory)
      skip_nested(**opened, inner, entry.name);
    else
      skip(inner, entry.name, kNested);
}

void FileReports::log_once(std::string_view event, const std::string& path, std::string_view reason) {
  if (logged_.size() >= kLoggedMax) logged_.clear();
  std::string key = path;
  key.append("\n").append(reason);
  if (logged_.insert(std::move(key)).second) log_warn(event, {{"path", path}, {"reason", reason}});
}

void FileReports::status(AgentStats& stats) const {
  for (const auto& [path, reason] : staying_.reasons) stats.staying.push_back({path, reason});
  stats.staying_total = staying_.total;
  stats.unreadable = unreadable_.total;
}

SkippedFiles FileReports::skipped() const {
  SkippedFiles out{skipped_.total};
  for (const auto& [path, reason] : skipped_.reasons) out.first.push_back({path, reason});
  return out;
}

void FileReports::add_alarms(std::vector<AgentAlarm>& to) const {
  for (const auto& [path, reason] : refused_) to.push_back({"source_refused", path, reason});
  size_t shown = 0;
  for (const auto& [path, reason] : unreadable_.reasons) {
    if (++shown > kRefusedMax) break;
    to.push_back({"file_unreadable", path, "its events wait: " + reason});
  }
}

}  // namespace ph::agent
