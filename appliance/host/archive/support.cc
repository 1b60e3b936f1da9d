#include "host/archive/support.h"

#include <filesystem>

#include "core/settings/schema.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

constexpr size_t kTextMax = 1UL << 20;

struct Source {
  std::string_view name;
  std::vector<std::string> command;
};

const std::vector<Source>& sources() {
  static const std::vector<Source> all = {
      {"log.txt",
       {"journalctl", "--no-pager", "--output=short-iso", "--lines=4000", "--unit=posthouse.service",
        "--unit=posthouse-*"}},
      {"log-before-last-boot.txt", {"journalctl", "--no-pager", "--output=short-iso", "--boot=-1", "--lines=300"}},
      {"service.txt",
       {"systemctl", "--no-pager", "--lines=0", "status", "posthouse.service", "posthouse-journal.service",
        "posthouse-fleet.service"}},
      {"service-results.txt",
       {"systemctl", "show", "posthouse.service",
        "--property=Result,NRestarts,ExecMainStatus,ExecMainCode,ActiveEnterTimestamp,MemoryCurrent,MemoryPeak,"
        "NFileDescriptorStore"}},
      {"failed-units.txt", {"systemctl", "--no-pager", "--failed"}},
      {"crashes.txt", {"coredumpctl", "--no-pager", "list", "posthouse"}},
      {"disks.txt", {"df", "--human-readable", "--output=source,fstype,size,used,avail,pcent,ipcent,target"}},
      {"network.txt", {"ip", "-brief", "address"}},
      {"clock.txt", {"timedatectl", "--no-pager"}},
      {"kernel.txt", {"uname", "-a"}},
  };
  return all;
}

uint64_t bytes_below(const fs::path& directory) {
  uint64_t total = 0;
  std::error_code gone;  // the node may delete entries meanwhile
  for (fs::recursive_directory_iterator at(directory, gone), end; !gone && at != end; at.increment(gone)) {
    std::error_code other;
    const uint64_t size = at->is_regular_file(other) ? at->file_size(other) : 0;
    if (!other) total += size;
  }
  return total;
}

std::string sizes_of_data(const std::string& data_dir) {
  std::string out;
  std::error_code failed;
  for (const auto& entry : fs::directory_iterator(data_dir, failed)) {
    std::error_code other;
    const uint64_t size = entry.is_directory(other) ? bytes_below(entry.path()) : entry.file_size(other);
    out += std::to_string(size) + "\t" + entry.path().filename().string() + "\n";
  }
  return failed ? data_dir + ": " + failed.message() + "\n" : out;
}

}  // namespace

std::vector<SupportFile> describe_machine(const std::string& data_dir) {
  std::vector<SupportFile> out;
  for (const Source& source : sources()) {
    const auto outcome = run_command(source.command);
    if (!outcome) continue;
    std::string text = outcome->output + outcome->errors;
    if (text.size() > kTextMax) text.erase(0, text.size() - kTextMax);
    out.push_back({std::string(source.name), std::move(text)});
  }
  for (const auto& [name, path] : {std::pair("memory.txt", "/proc/meminfo"),
                                   {"load.txt", "/proc/loadavg"},
                                   {"uptime.txt", "/proc/uptime"},
                                   {"system.txt", "/etc/os-release"}})
    if (auto text = read_file(path, kTextMax)) out.push_back({name, std::move(*text)});
  if (!data_dir.empty()) out.push_back({"data-sizes.txt", sizes_of_data(data_dir)});
  return out;
}

std::string without_quotes(std::string_view text) {
  std::string out;
  bool quoted = false;
  for (const char c : text) {
    if (c == '"')
      out += quoted ? "...\"" : "\"";
    else if (!quoted)
      out.push_back(c);
    if (c == '"') quoted = !quoted;
  }
  return quoted ? out + "..." : out;
}

std::string shown_configuration(const settings::Outcome& outcome) {
  return outcome.settings ? settings::write_settings(*outcome.settings)
                          : "# not valid\n" + without_quotes(outcome.to_string("posthouse.toml"));
}

}  // namespace ph::host
