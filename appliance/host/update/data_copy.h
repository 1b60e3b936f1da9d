// Copies the data partition of the running machine to a partition of another disk, for `image install` and
// `system data-disk`.
//
// The copy has all files instead of a selection, so it has the identity, the settings and the waiting events. mke2fs
// writes them into the new file system: the partition may be smaller than the original, and nothing is mounted. Files
// get other inodes, which the node learns at its next start (daemon/copied_data.h).
#pragma once

#include <string>
#include <vector>

#include "host/update/disk.h"

namespace ph::update {

/// Returns the size of a partition that takes the files below `directory`.
uint64_t data_bytes_needed(const std::string& directory);

struct DataCopy {
  std::string directory;              // where the data partition is mounted
  std::vector<std::string> verified;  // files that are read back; those outside of `directory` are skipped
};

/// Writes the copy durably. No table needs to list `to` yet. If `from` is encrypted, the copy has the same keys, so the
/// TPM and the noted recovery key open it.
Result<> copy_data(const DataCopy& data, const Region& from, const std::string& disk, const Partition& to);

}  // namespace ph::update
