// Writes a data disk: one partition with a copy of the node's directories (host/system/docs/data_disk.md).
#pragma once

#include <string>
#include <string_view>

#include "host/update/copy.h"

namespace ph::update {

/// 61-posthouse-disk.rules finds data disks by this type of their partition.
inline constexpr std::string_view kDataDiskType = "8c6f1b52-7d0e-4a39-b6c4-5e2f9a71d3c8";
/// The label until a machine has used the disk. No new system disk adopts such a copy, which may be outdated.
inline constexpr std::string_view kUnusedCopyLabel = "posthouse-copy";

/// Copies options.data to `disk`, durably, and returns the UUID of the new partition. It is encrypted if the data
/// partition of the machine is. A disk that contains anything is refused without `overwrite`; the disk of the running
/// system and disks in use are always refused. A refusal changes nothing.
Result<std::string> write_data_disk(const Machine& machine, const std::string& disk, const CopyOptions& options,
                                    const Report& report);

}  // namespace ph::update
