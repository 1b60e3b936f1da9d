#include "host/system/volumes.h"

#include <sys/mount.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <utility>

#include "codec/json/read.h"
#include "host/helper/command.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr unsigned long kMountFlags = MS_NOSUID | MS_NODEV | MS_NOEXEC;
constexpr std::string_view kMountPlaces = "/run/posthouse-system/volumes/";
constexpr size_t kVolumesMax = 16;
constexpr Duration kDevicesTimeout = 70s;

/// Calls `visit` for the device and everything on it.
template <class Visit>
void each_device(const json::value& list, const Visit& visit) {
  if (!list.is_array()) return;
  for (const json::value& value : list.get_array()) {
    if (!value.is_object()) continue;
    visit(value.get_object());
    if (const json::value* children = value.get_object().if_contains("children")) each_device(*children, visit);
  }
}

bool is_installation(const json::object& disk) {
  bool found = false;
  if (const json::value* children = disk.if_contains("children"))
    each_device(*children,
                [&](const json::object& d) { found = found || text_field(d, "partlabel") == "posthouse-data"; });
  return found;
}

/// 0: cidata or config-2, 1: a stick, 2: the machine's own partition; nullopt: no settings.
std::optional<int> rank(const json::object& device, bool installation, const std::string& own) {
  const std::string label = text_field(device, "label"), type = text_field(device, "fstype");
  if (type != "vfat" && type != "iso9660") return std::nullopt;
  if (!own.empty() && text_field(device, "path") == own) return 2;
  if (label == "cidata" || label == "CIDATA" || label == "config-2" || label == "CONFIG-2") return 0;
  return label == "POSTHOUSE" && !installation ? std::optional(1) : std::nullopt;
}

}  // namespace

std::vector<Volume> settings_volumes(std::string_view lsblk, const std::string& own) {
  const json::value document = parse_json(lsblk);
  const json::value* disks = !document.is_object() ? nullptr : document.get_object().if_contains("blockdevices");
  std::vector<std::pair<int, Volume>> found;
  if (!disks || !disks->is_array()) return {};
  for (const json::value& disk : disks->get_array()) {
    if (!disk.is_object()) continue;
    const bool installation = is_installation(disk.get_object());
    // The first sector of a FAT file system can look like a partition table with a partition of the same label.
    bool whole_disk = false;
    each_device(json::array{disk}, [&](const json::object& device) {
      const auto order = rank(device, installation, own);
      if (!order || whole_disk) return;
      whole_disk = text_field(device, "path") == text_field(disk.get_object(), "path");
      const std::string path = text_field(device, "path");
      const char* provided = text_field(device, "label").ends_with("-2") ? "volume config-2" : "volume cidata";
      const std::string name = *order == 0 ? provided : *order == 1 ? "volume POSTHOUSE" : "settings partition";
      found.emplace_back(*order, Volume{path, text_field(device, "fstype"), name + " (" + path + ")", *order == 0,
                                        text_field(device, "uuid")});
    });
  }
  std::ranges::stable_sort(found, {}, [](const auto& f) { return std::pair(f.first, f.second.device); });
  std::vector<Volume> out;
  for (auto& [order, volume] : found)
    if (out.size() < kVolumesMax && std::ranges::find(out, volume) == out.end()) out.push_back(std::move(volume));
  return out;
}

void wait_for_devices() {
  (void)run_command({"udevadm", "settle", "--timeout=60"}, {.timeout = kDevicesTimeout});
}

Result<std::vector<Volume>> find_settings_volumes() {
  // Without the column NAME, lsblk does not show which disk a partition belongs to.
  PH_ASSIGN(const std::string devices,
            run_checked({"lsblk", "--json", "--output", "NAME,PATH,LABEL,FSTYPE,PARTLABEL,UUID"}));
  std::error_code missing;
  const std::filesystem::path own = std::filesystem::canonical(kOwnSettings, missing);
  return settings_volumes(devices, missing ? std::string() : own.string());
}

MountedVolume::MountedVolume(Volume volume, std::string directory)
    : volume_(std::move(volume)), directory_(std::move(directory)) {}

MountedVolume::MountedVolume(MountedVolume&& other) noexcept
    : volume_(std::move(other.volume_)), directory_(std::exchange(other.directory_, {})) {}

Result<MountedVolume> MountedVolume::mount(const Volume& volume) {
  const std::string place = std::string(kMountPlaces) + std::filesystem::path(volume.device).filename().string();
  std::error_code failed;
  std::filesystem::create_directories(place, failed);
  if (::mount(volume.device.c_str(), place.c_str(), volume.type.c_str(), kMountFlags | MS_RDONLY, nullptr) != 0)
    return fail_errno(volume_errors::unreadable, volume.name, errno);
  return MountedVolume(volume, place);
}

MountedVolume::~MountedVolume() {
  // A volume that is still in use disappears from the directory now, and is released later.
  if (!directory_.empty()) ::umount2(directory_.c_str(), MNT_DETACH);
}

Result<> MountedVolume::make_writable() const {
  if (::mount(volume_.device.c_str(), directory_.c_str(), volume_.type.c_str(), kMountFlags | MS_REMOUNT, nullptr) != 0)
    return fail_errno(volume_errors::unreadable, volume_.name + " cannot be changed", errno);
  return {};
}

}  // namespace ph::host
