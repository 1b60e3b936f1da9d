// The conditions under which firmware starts a disk that `image install` writes: its sector size, the loader of an ARM
// board in front of its partitions, and an entry in the UEFI boot order.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "host/update/disk.h"

namespace ph::update {

namespace bootable_errors {
inline constexpr ErrorCode sector_size{"update.sector_size"};
inline constexpr ErrorCode no_boot_entry{"update.no_boot_entry"};
}  // namespace bootable_errors

/// The boot ROMs of Rockchip and i.MX 8M read U-Boot from this range of bytes. The ARM64 image leaves it free.
inline constexpr uint64_t kBoardLoaderBegin = 32ULL * 1024, kBoardLoaderEnd = 16ULL * 1024 * 1024;

/// Fails unless the disk has logical sectors of 512 bytes, for which the FAT partitions of the image are formatted.
Result<> check_sector_size(const std::string& disk);

/// Erases the partition tables of `target`, durably. If the partitions of the source leave room for a board's loader,
/// the target gets the loader of the source, or keeps its own if the source has none.
Result<> clear_disk(const Region& target, const std::string& source_disk, const PartitionTable& source_table);

/// Puts the disk first in the firmware's boot order, and removes the entries of earlier installations. If the firmware
/// stores no variables, the detail of the error tells the operator how to start the disk.
Result<> add_boot_entry(const std::string& disk, std::string_view architecture);

/// Returns the numbers of posthouse's entries in a listing of efibootmgr, except for the entry of the running system.
std::vector<std::string> unused_boot_entries(const std::string& listing);

}  // namespace ph::update
