#include "host/system/data_disk.h"

#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <filesystem>
#include <utility>

#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/inventory/own_settings.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "host/system/reset_state.h"
#include "io/config_file.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr const char* kDataDiskUuid = "/var/lib/posthouse-system/data-disk/uuid";
constexpr const char* kOldCopyMark = "/var/lib/posthouse-system/data-disk/old-copy";
/// Has the configuration that the machine had before.
constexpr const char* kAdoptedMark = "/var/lib/posthouse-system/data-disk/adopted";
constexpr const char* kSpareConfigDirectory = "/var/lib/posthouse-system/data-disk/config";
constexpr const char* kDataDiskFault = "/run/posthouse-system/data-disk-fault";
constexpr const char* kDataDiskRoot = "/run/posthouse-system/data-disk";
constexpr size_t kDataDiskTextMax = 64UL * 1024;

/// Each directory of the machine with its name on the data disk.
constexpr std::array<std::pair<std::string_view, const char*>, 3> kDataDiskParts = {
    {{kConfigDirectory, "/config"}, {kSourceFiles, "/spool"}, {kNodeData, "/node"}}};

std::string without_last_newline(std::string text) {
  if (text.ends_with('\n')) text.pop_back();
  return text;
}

Result<> write_if_changed(const std::string& path, std::string_view text, const FileRights& rights) {
  if (read_file(path, text.size()) == text) return {};
  return replace_file(path, text, rights);
}

Result<> write_spare_configuration(const std::string& root, std::string_view text) {
  PH_TRY(make_directories(root + kSpareConfigDirectory));
  return write_if_changed(root + kSpareConfigDirectory + "/posthouse.toml", text,
                          rights_of(root + std::string(kConfiguration)));
}

Result<> write_default_name(const std::string& disk_root) {
  return write_if_changed(disk_root + "/hostname", default_hostname("") + "\n", {0644, 0, 0});
}

}  // namespace

bool has_data_disk(const std::string& root) {
  return ::access((root + kDataDiskUuid).c_str(), F_OK) == 0;
}

Result<> check_data_disk(const std::string& root) {
  if (!has_data_disk(root)) return {};
  // The node's directory is mounted last.
  struct stat data{}, system{};
  if (::stat((root + std::string(kNodeData)).c_str(), &data) == 0 &&
      ::stat((root + std::string(kMachineState)).c_str(), &system) == 0 && data.st_dev != system.st_dev)
    return {};
  return fail(kDataDiskMissing,
              without_last_newline(
                  read_file(root + kDataDiskFault, kDataDiskTextMax).value_or("the data disk is not mounted")));
}

Result<std::string> data_disk_partition() {
  PH_ASSIGN(std::string uuid, read_file(kDataDiskUuid, kDataDiskTextMax));
  return "/dev/disk/by-partuuid/" + without_last_newline(std::move(uuid));
}

DataDiskContent::DataDiskContent(std::string directory) : directory_(std::move(directory)) {}

DataDiskContent::DataDiskContent(DataDiskContent&& other) noexcept : directory_(std::exchange(other.directory_, {})) {}

Result<DataDiskContent> DataDiskContent::assemble() {
  DataDiskContent content("/run/posthouse-system/new-data-disk." + std::to_string(::getpid()));
  for (const auto& [source, name] : kDataDiskParts) {
    const std::string place = content.directory_ + name;
    PH_TRY(make_directories(place));
    if (::mount(std::string(source).c_str(), place.c_str(), nullptr, MS_BIND, nullptr) != 0)
      return fail_errno(port::file_errors::failed, "mount " + std::string(source), errno);
  }
  PH_TRY(write_default_name(content.directory_));
  return content;
}

DataDiskContent::~DataDiskContent() {
  if (directory_.empty()) return;
  // Nothing recursive: a directory that stays mounted has the node's data.
  for (const auto& part : kDataDiskParts) {
    const std::string place = directory_ + part.second;
    ::umount2(place.c_str(), MNT_DETACH);
    ::rmdir(place.c_str());
  }
  ::unlink((directory_ + "/hostname").c_str());
  ::rmdir(directory_.c_str());
}

Result<> record_data_disk(const std::string& uuid, const std::string& root) {
  PH_ASSIGN(const std::string configuration, io::read_config_text(root + std::string(kConfiguration)));
  PH_TRY(write_spare_configuration(root, configuration));
  const FileRights rights{0644, ::geteuid(), ::getegid()};
  PH_TRY(replace_file(root + kOldCopyMark, "", rights));
  return replace_file(root + kDataDiskUuid, uuid + "\n", rights);
}

Result<> attach_data_disk() {
  const auto started = run_checked({"systemctl", "restart", "posthouse-data-disk.service"}, {.timeout = 12h});
  if (!has_data_disk())
    return fail(kDataDiskMissing, "the copy differs from the original, so the data stay on the system disk");
  PH_TRY(check_data_disk());
  return started ? Result<>() : std::unexpected(started.error());
}

Result<> retire_data_disk() {
  if (has_data_disk() && check_data_disk())
    PH_TRY(run_checked({"/usr/lib/posthouse/data-disk/retire"}, {.timeout = 2min}));
  return {};
}

Result<> complete_adoption(const std::function<Result<>(const Bundle&)>& apply) {
  if (::access(kAdoptedMark, F_OK) != 0 || !has_data_disk()) return {};
  PH_ASSIGN(const std::string machine, io::read_config_text(kAdoptedMark));
  PH_ASSIGN(const std::string node, io::read_config_text(std::string(kConfiguration)));
  PH_TRY(apply({on_other_machine(node, machine), {}}));
  return remove_file(kAdoptedMark);
}

Result<> share_settings_between_disks(std::string_view configuration) {
  if (!has_data_disk() || !check_data_disk()) return {};
  PH_TRY(write_spare_configuration("", configuration));
  return write_default_name(kDataDiskRoot);
}

}  // namespace ph::host
