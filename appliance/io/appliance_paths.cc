#include "io/appliance_paths.h"

#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "core/settings/at.h"
#include "core/settings/paths.h"
#include "core/settings/tree.h"
#include "io/config_file.h"

namespace ph::io {
namespace {

/// The directories that posthouse.service may write.
constexpr std::string_view kNodeDirectories[] = {"/var/lib/posthouse", "/var/spool/posthouse"};
constexpr const char* kUseInput =
    R"(an appliance runs no other programs, so let them send their logs to an [[input]], such as `protocol = "syslog"`)";
constexpr const char* kUseDataPartition = "use a directory in /var/lib/posthouse";

/// Returns the reason for which the node cannot use the directory; null if there is none.
const char* directory_obstacle(const std::string& path, bool is_written) {
  const auto contains_it = [&](std::string_view own) { return settings::path_within(path, own); };
  if (!path.starts_with('/') || std::ranges::any_of(kNodeDirectories, contains_it)) return nullptr;
  struct statvfs system{};
  if (::statvfs(path.c_str(), &system) != 0) return errno == EACCES ? nullptr : "cannot exist";
  return is_written && (system.f_flag & ST_RDONLY) != 0 ? "is read-only" : nullptr;
}

}  // namespace

std::vector<settings::Diagnostic> impossible_directories(std::string_view text, std::string_view before) {
  if (!is_appliance()) return {};
  const settings::Value old = settings::read_tree(before), root = settings::read_tree(text);
  std::set<std::pair<std::string, std::string>> known;
  settings::for_each_string(old, {},
                            [&](const std::string& key, const settings::Value& dir) { known.emplace(key, dir.text); });
  const settings::Value* const mode = settings::At{&root}.inner("agent").value("mode");
  const bool tails = mode && mode->text == "tail";
  std::vector<settings::Diagnostic> out;
  settings::for_each_string(root, {}, [&](const std::string& key, const settings::Value& dir) {
    const bool is_source = key == "agent.dir" || key == "agent.directory.dir";
    if ((!is_source && key != "node.data_dir" && key != "receiver.dir") || known.contains({key, dir.text})) return;
    if (const char* const obstacle = directory_obstacle(dir.text, !is_source || (key == "agent.dir" && !tails)))
      out.push_back({settings::Severity::error, dir.place,
                     "`" + key + "`: " + dir.text + " " + obstacle + " on the appliance",
                     is_source ? kUseInput : kUseDataPartition});
  });
  return out;
}

}  // namespace ph::io
