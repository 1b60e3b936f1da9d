// Disks and their partition tables (GPT). `disk` is a block device or an image file, so all functions can be tested
// without a virtual machine. sfdisk reads and writes the tables; it writes the backup table before the primary one, so
// after a power cut one of them is valid.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/result.h"
#include "host/helper/descriptor.h"

namespace ph::update {

namespace disk_errors {
inline constexpr ErrorCode bad_table{"update.bad_table"};  // no GPT, or not the partitions of an appliance
inline constexpr ErrorCode failed{"update.disk_failed"};
inline constexpr ErrorCode in_use{"update.disk_in_use"};
}  // namespace disk_errors

struct Partition {
  unsigned number = 0;  // from 1
  std::string type, uuid, label;
  std::string attributes;
  uint64_t offset = 0, bytes = 0;
};

struct PartitionTable {
  std::string disk_id;
  std::vector<Partition> partitions;  // by number
};

Result<PartitionTable> read_partitions(const std::string& disk);

/// Sets UUID and label of a partition. The kernel reads them at the next start.
Result<> name_partition(const std::string& disk, unsigned number, const std::string& uuid, const std::string& label);
Result<> label_partition(const std::string& disk, unsigned number, const std::string& label);

/// Returns the device of a partition: sda2, nvme0n1p2.
std::string partition_device(const std::string& disk, unsigned number);

/// An open range of bytes: a partition or a file.
class Region {
 public:
  /// Opens a partition for writing. On a block device the open is exclusive: "update.disk_in_use" if the partition is
  /// mounted or belongs to the running system.
  static Result<Region> of_partition(const std::string& disk, const Partition& partition);
  /// Opens a partition for reading.
  static Result<Region> to_read(const std::string& disk, const Partition& partition);
  /// Opens a whole disk for writing, exclusively like a partition.
  static Result<Region> of_disk(const std::string& disk);
  /// Opens a file or a whole disk for reading.
  static Result<Region> to_read_file(const std::string& path);
  /// Opens or creates a file and sets its length.
  static Result<Region> of_file(const std::string& path, uint64_t bytes);

  const std::string& name() const { return name_; }
  uint64_t bytes() const { return bytes_; }
  Result<> read(uint64_t offset, std::span<char> into) const;
  Result<> write(uint64_t offset, std::span<const char> from) const;
  /// Writes everything to the medium (fsync).
  Result<> sync() const;

 private:
  Region(host::Descriptor file, std::string name, uint64_t offset, uint64_t bytes)
      : file_(std::move(file)), name_(std::move(name)), offset_(offset), bytes_(bytes) {}
  host::Descriptor file_;
  std::string name_;
  uint64_t offset_, bytes_;
};

}  // namespace ph::update
