// The machine's record of its data disk. The scripts in /usr/lib/posthouse/data-disk mount that disk, and share these
// files (docs/data_disk.md).
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "host/inventory/file_set.h"

namespace ph::host {

inline constexpr ErrorCode kDataDiskMissing{"system.data_disk_missing"};

/// Returns whether the data of the machine below `root` belong on a data disk.
bool has_data_disk(const std::string& root = "");
/// Fails with the reason if they do, and that disk is not mounted. Nothing may use the node's directories then.
Result<> check_data_disk(const std::string& root = "");
/// Returns the device of the data disk's partition.
Result<std::string> data_disk_partition();

/// Shows the directories that move as the content of a data disk, while the object exists.
class DataDiskContent {
 public:
  static Result<DataDiskContent> assemble();
  DataDiskContent(DataDiskContent&& other) noexcept;
  DataDiskContent& operator=(DataDiskContent&&) = delete;
  ~DataDiskContent();

  const std::string& directory() const { return directory_; }

 private:
  explicit DataDiskContent(std::string directory);
  std::string directory_;  // empty: moved from
};

/// Decides the move, in one write: from then on the node starts only with the partition that has this UUID.
Result<> record_data_disk(const std::string& uuid, const std::string& root = "");
/// Mounts the recorded disk, and restarts the services that use it. A new copy that differs from the original is
/// given up instead.
Result<> attach_data_disk();
/// Marks a mounted data disk, so that the start after `reset all` erases it. attach_data_disk() undoes that.
Result<> retire_data_disk();

/// If the machine has just adopted its data disk, passes the node's configuration with the machine's own [system] to
/// `apply`. A power cut repeats that.
Result<> complete_adoption(const std::function<Result<>(const Bundle&)>& apply);

/// Gives each disk what it needs without the other: the system disk gets the configuration, for network and SSH, and
/// the data disk the default name of the node. Does nothing without a mounted data disk.
Result<> share_settings_between_disks(std::string_view configuration);

}  // namespace ph::host
