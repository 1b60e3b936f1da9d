// Copies the running system to another disk: from the USB stick that was flashed to the internal disk.
//
// The copy has the same partitions; the one for data (data_copy.h) takes the rest of the disk. The copy
// gets its own disk id and boot partition id. The ids of root and hash tree stay equal, because they are the root hash;
// the loader's disk decides which ones are used.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "host/update/data_copy.h"
#include "host/update/install.h"
#include "host/update/machine.h"

namespace ph::update {

namespace copy_errors {
inline constexpr ErrorCode no_disk{"update.no_disk"};
inline constexpr ErrorCode has_data{"update.disk_has_data"};
inline constexpr ErrorCode too_small{"update.disk_too_small"};
}  // namespace copy_errors

/// Minimum size of the data partition.
inline constexpr uint64_t kDataBytesMin = 1ULL * 1024 * 1024 * 1024;

struct DiskInfo {
  std::string name;  // "sda"
  uint64_t bytes = 0;
  std::string model;
  std::string content;  // signatures on the disk, empty for an empty one
};

/// Returns the kinds of data on a disk, without its partitions: "gpt", "ext4".
Result<std::string> content_of(const std::string& disk);

/// Returns the disks of the machine that do not hold the running system.
Result<std::vector<DiskInfo>> list_disks(const Machine& machine);

/// Returns the device of a disk that a user named: "sda" or "/dev/sda".
Result<std::string> find_disk(const std::string& name);

struct CopyOptions {
  bool overwrite = false;
  DataCopy data;
  std::function<Result<>()> stop_writers;  // called as late as possible before the data are read
};

/// Copies the system and its data. A disk that contains anything is refused without `overwrite`; the disk of the
/// running system and disks in use are always refused.
Result<> copy_system(const Machine& machine, const std::string& disk, const CopyOptions& options, const Report& report);

}  // namespace ph::update
