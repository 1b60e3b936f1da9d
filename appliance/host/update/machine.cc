#include "host/update/machine.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <sstream>

#include <set>
#include "base/log.h"
#include "host/helper/command.h"
#include "host/update/update_file.h"
#include "host/update/version.h"
#include "io/encryption.h"

namespace ph::update {
namespace {

constexpr std::string_view kLabelPrefix = "posthouse_";
constexpr std::string_view kMountFolder = "/run/posthouse-system/";

std::string file_text(const std::string& path) {
  std::ostringstream out;
  out << std::ifstream(path).rdbuf();
  return out.str();
}

/// Returns the value of `key` in lines or words KEY=VALUE, without quotes.
std::string value_of(const std::string& text, const std::string& key) {
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    if (!word.starts_with(key + "=")) continue;
    word.erase(0, key.size() + 1);
    std::erase(word, '"');
    return word;
  }
  return {};
}

/// Returns the disk below the file system of `root`: behind dm-verity that is the disk of the data partition.
Result<std::string> disk_of_root(const std::string& root) {
  struct stat status;
  if (::stat((root + "/").c_str(), &status) != 0) return fail_errno(disk_errors::failed, "/", errno);
  const std::string number =
      root.empty() ? std::to_string(major(status.st_dev)) + ":" + std::to_string(minor(status.st_dev)) : "254:0";
  std::error_code error;
  std::filesystem::path device = std::filesystem::canonical(root + "/sys/dev/block/" + number, error);
  std::string disk;
  for (std::filesystem::directory_iterator at(device / "slaves", error), end; !error && at != end;
       at.increment(error)) {
    const auto partition = std::filesystem::canonical(at->path(), error);
    const std::string found = partition.parent_path().filename().string();
    if (!disk.empty() && found != disk)
      return fail(disk_errors::bad_table, "the root file system uses the disks " + disk + " and " + found);
    disk = found;
  }
  if (disk.empty()) return fail(machine_errors::no_appliance, "the root file system is not on dm-verity");
  return "/dev/" + disk;
}

/// Repairs a FAT partition unless it is mounted anywhere, also in another mount namespace: a mount is exclusive.
void repair_fat(const std::string& device) {
  host::Descriptor probe(::open(device.c_str(), O_RDONLY | O_EXCL | O_CLOEXEC));
  if (!probe.open()) return;
  probe.close();
  auto checked = host::run_command({"fsck.vfat", "-a", device}, {.timeout = 120s});
  if (!checked || checked->exit > 1)
    log_warn("partition_damaged", {{"device", device}, {"detail", checked ? checked->errors : checked.error().detail}});
}

}  // namespace

std::string_view root_type(std::string_view architecture) {
  return architecture == "arm64" ? "b921b045-1df0-41c3-af44-4c6f280d3fae" : "4f68bce3-e8cd-4db1-96e7-fbcaf984b709";
}

std::string_view verity_type(std::string_view architecture) {
  return architecture == "arm64" ? "df3300ce-d69f-4c92-978c-9bfb0f38d820" : "2c7357ed-ebd2-46d9-aec1-23d437ec2bf5";
}

Result<Machine> find_machine(const std::string& root) {
  if (::access((root + "/usr/lib/posthouse/appliance").c_str(), F_OK) != 0)
    return fail(machine_errors::no_appliance, "this command works only on the appliance image");
  Machine machine;
  machine.version = value_of(file_text(root + "/etc/os-release"), "IMAGE_VERSION");
  machine.root_hash = value_of(file_text(root + "/proc/cmdline"), "roothash");
  machine.architecture = this_architecture();
  machine.state = root + "/var/lib/posthouse-system";
  machine.keys = root + "/usr/lib/posthouse/update-keys";
  if (!is_version(machine.version) || machine.root_hash.size() != 64)
    return fail(machine_errors::no_appliance,
                "os-release has no IMAGE_VERSION, or the kernel command line no roothash");
  if (io::is_encrypted(machine.state) || io::is_encrypted(root + "/var/lib/posthouse"))  // a data disk, too
    machine.policy_key = file_text(root + std::string(kPolicyKey));
  PH_ASSIGN(machine.disk, disk_of_root(root));
  return machine;
}

std::string Slot::version() const {
  if (!root.label.starts_with(kLabelPrefix) || verity.label != root.label + "_verity") return {};
  const std::string version = root.label.substr(kLabelPrefix.size());
  return is_version(version) ? version : std::string();
}

std::string Slot::root_hash() const {
  std::string hash = root.uuid + verity.uuid;
  std::erase(hash, '-');
  return hash;
}

std::string other_version(const Machine& machine, const std::string& root) {
  const std::string disk = root + "/sys/class/block/" + std::filesystem::path(machine.disk).filename().string();
  std::set<std::string> labels;
  std::error_code error;
  for (std::filesystem::directory_iterator at(disk, error), end; !error && at != end; at.increment(error))
    labels.insert(value_of(file_text(at->path() / "uevent"), "PARTNAME"));
  labels.erase(std::string(kLabelPrefix) + machine.version);
  for (const std::string& label : labels)
    if (label.starts_with(kLabelPrefix) && labels.contains(label + "_verity")) return label.substr(kLabelPrefix.size());
  return {};
}

Result<Slots> find_slots(const PartitionTable& table, const Machine& machine) {
  std::vector<Partition> roots, trees;
  for (const Partition& p : table.partitions) {
    if (p.type == root_type(machine.architecture)) roots.push_back(p);
    if (p.type == verity_type(machine.architecture)) trees.push_back(p);
  }
  if (roots.size() != 2 || trees.size() != 2)
    return fail(disk_errors::bad_table, machine.disk + " has " + std::to_string(roots.size()) + " root and " +
                                            std::to_string(trees.size()) + " verity partitions instead of two each");
  const Slot first{roots[0], trees[0]}, second{roots[1], trees[1]};
  const bool is_first = first.root_hash() == machine.root_hash, is_second = second.root_hash() == machine.root_hash;
  if (is_first == is_second) return fail(disk_errors::bad_table, machine.disk + ": the running slot was not found");
  return is_first ? Slots{first, second} : Slots{second, first};
}

Result<FatMount> FatMount::mount(const std::string& device, const std::string& name) {
  const host::Descriptor lock(::open(device.c_str(), O_RDONLY | O_CLOEXEC));
  if (!lock.open() || ::flock(lock.get(), LOCK_EX) != 0) return fail_errno(disk_errors::failed, device, errno);
  repair_fat(device);
  const std::string place = std::string(kMountFolder) + name + "." + std::to_string(::getpid());
  std::error_code error;
  std::filesystem::create_directories(place, error);
  if (::mount(device.c_str(), place.c_str(), "vfat", MS_NODEV | MS_NOEXEC | MS_NOSUID, "umask=0077") != 0)
    return fail_errno(disk_errors::failed, "mount " + device, errno);
  return FatMount(place);
}

Result<FatMount> FatMount::boot(Machine& machine) {
  PH_ASSIGN(const auto table, read_partitions(machine.disk));
  for (const Partition& p : table.partitions) {
    if (p.type != kBootPartitionType) continue;
    auto mounted = mount(partition_device(machine.disk, p.number), "boot");
    if (mounted) machine.boot = mounted->place() + "/EFI/Linux";
    return mounted;
  }
  return fail(disk_errors::bad_table, machine.disk + " has no boot partition");
}

FatMount::~FatMount() {
  if (place_.empty()) return;
  if (::umount(place_.c_str()) == 0)
    ::rmdir(place_.c_str());
  else
    log_warn("partition_stays_mounted", {{"place", place_}});
}

std::string this_architecture() {
  utsname system{};
  ::uname(&system);
  return std::string_view(system.machine) == "aarch64" ? "arm64" : "x86-64";
}

}  // namespace ph::update
