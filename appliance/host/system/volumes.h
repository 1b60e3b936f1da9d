// Volumes that may hold settings for this machine: the FAT partition of the booted disk, a stick or disk with the label
// POSTHOUSE, and a volume `cidata` or `config-2` as virtual machines get it (FAT or ISO 9660).
//
// Volumes are mounted read-only without programs, devices and set-user-id files, below /run/posthouse-system.
// Device and type come from lsblk, never from a user.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::host {

namespace volume_errors {
inline constexpr ErrorCode unreadable{"volume.unreadable"};
}  // namespace volume_errors

struct Volume {
  std::string device;       // "/dev/sdb1"
  std::string type;         // "vfat" or "iso9660"
  std::string name;         // for messages
  bool hypervisor = false;  // cidata or config-2
  std::string serial{};     // of the file system
  bool operator==(const Volume&) const = default;
};

/// Chooses from the output of `lsblk --json`, in the order in which they are used: cidata and config-2, sticks, and
/// `own`, the partition of the booted disk. Another disk with an installation of posthouse is another machine's: its
/// partition is not used.
std::vector<Volume> settings_volumes(std::string_view lsblk, const std::string& own);

inline constexpr std::string_view kOwnSettings = "/dev/posthouse/settings";

/// Waits until udev has handled the devices that the kernel has found, at most for a minute.
void wait_for_devices();

/// Returns the volumes of this machine.
Result<std::vector<Volume>> find_settings_volumes();

/// A mounted volume; the destructor unmounts it.
class MountedVolume {
 public:
  static Result<MountedVolume> mount(const Volume& volume);
  MountedVolume(MountedVolume&& other) noexcept;
  MountedVolume& operator=(MountedVolume&&) = delete;
  ~MountedVolume();

  const std::string& directory() const { return directory_; }
  bool from_hypervisor() const { return volume_.hypervisor; }
  /// Permits changes, for the erasure of a private key.
  Result<> make_writable() const;

 private:
  MountedVolume(Volume volume, std::string directory);
  Volume volume_;
  std::string directory_;  // empty: not mounted
};

}  // namespace ph::host
