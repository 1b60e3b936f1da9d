// Machine: the facts about the running system that updates need, and the two slots of its disk.
//
// Each slot is a partition for the root file system and one for its dm-verity hash tree. The running slot is the pair
// whose partition UUIDs are the halves of the running root hash, so no state can name the wrong slot.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "base/result.h"
#include "host/update/disk.h"

namespace ph::update {

namespace machine_errors {
inline constexpr ErrorCode no_appliance{"update.no_appliance"};
}  // namespace machine_errors

struct Machine {
  std::string version;       // IMAGE_VERSION of os-release
  std::string architecture;  // "x86-64" or "arm64"
  std::string root_hash;     // of the running root file system
  std::string disk;          // device that the system runs from, or an image file
  std::string boot;          // directory of the UKIs on the mounted boot partition
  std::string state;         // directory of versions.json
  std::string keys;          // directory of the public update keys, *.pub
  std::string policy_key{};  // PEM; the TPM opens encrypted data for kernel images with this key. Empty: not encrypted
  std::string data_level{};  // older versions cannot open the data of the node. Empty: no such limit is known
};

/// Reads the facts below `root`, which is "" except in tests. `boot` stays empty. Outside of the image the error is
/// "update.no_appliance".
Result<Machine> find_machine(const std::string& root = "");

/// The initrd stores the key that the loader passes there.
inline constexpr std::string_view kPolicyKey = "/run/systemd/tpm2-pcr-public-key.pem";

struct Slot {
  Partition root, verity;
  /// Returns the version that the label names; empty if the slot holds no complete one.
  std::string version() const;
  /// Returns the root hash that the partition UUIDs name.
  std::string root_hash() const;
};

/// Returns the version in the slot that is not running; empty if there is none. It reads the labels that the kernel
/// has read at its start, so it needs no access to the disk, but misses an update since then.
std::string other_version(const Machine& machine, const std::string& root = "");

struct Slots {
  Slot running, other;
};

/// Finds the slots in a partition table.
Result<Slots> find_slots(const PartitionTable& table, const Machine& machine);

inline constexpr std::string_view kBootPartitionType = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b";
std::string_view root_type(std::string_view architecture);
std::string_view verity_type(std::string_view architecture);

/// A mounted FAT partition; it is unmounted with the object. Each object has a mount of its own, so that none loses its
/// files when another process ends.
class FatMount {
 public:
  /// Repairs the file system after a power cut, and mounts the device below /run/posthouse-system.
  static Result<FatMount> mount(const std::string& device, const std::string& name);
  /// Mounts the boot partition of the machine's disk and sets machine.boot.
  static Result<FatMount> boot(Machine& machine);
  const std::string& place() const { return place_; }
  FatMount(FatMount&& other) noexcept : place_(std::exchange(other.place_, {})) {}
  FatMount& operator=(FatMount&&) = delete;
  ~FatMount();

 private:
  explicit FatMount(std::string place) : place_(std::move(place)) {}
  std::string place_;  // empty: moved from
};

/// Returns "x86-64" or "arm64".
std::string this_architecture();

}  // namespace ph::update
