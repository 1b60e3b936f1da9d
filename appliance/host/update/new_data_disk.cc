#include "host/update/new_data_disk.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <filesystem>

#include "host/helper/command.h"
#include "host/update/bootable_disk.h"
#include "host/update/data_partition.h"

namespace ph::update {
namespace {

/// The first and the last MiB of a data disk have only its partition table.
constexpr uint64_t kEdgeBytes = 1ULL << 20;

std::array<uint64_t, 2> edges_of(const Region& disk) {
  return {0, disk.bytes() - kEdgeBytes};
}

/// Data without a known signature count too, such as those of plain dm-crypt or of a database.
Result<> check_blank(const Region& disk) {
  PH_ASSIGN(std::string content, content_of(disk.name()));
  std::string edge(kEdgeBytes, '\0');
  for (const uint64_t offset : edges_of(disk)) {
    PH_TRY(disk.read(offset, edge));
    if (content.empty() && edge.find_first_not_of('\0') != std::string::npos) content = "data of an unknown kind";
  }
  if (content.empty()) return {};
  return fail(copy_errors::has_data, disk.name() + " contains " + content + "; --yes overwrites the disk");
}

/// Returns the place of the partition on the blank disk.
Result<Partition> make_blank(const std::string& disk, const CopyOptions& options) {
  PH_ASSIGN(const Region target, Region::of_disk(disk));
  const uint64_t needed = std::max(kDataBytesMin, data_bytes_needed(options.data.directory)) + 2 * kEdgeBytes;
  if (target.bytes() < needed)
    return fail(copy_errors::too_small,
                fmt::format("{} has {} MiB; the data need {} MiB", disk, target.bytes() >> 20, needed >> 20));
  if (!options.overwrite) PH_TRY(check_blank(target));
  for (const uint64_t offset : edges_of(target)) PH_TRY(target.write(offset, std::string(kEdgeBytes, '\0')));
  PH_TRY(target.sync());
  Partition partition;
  partition.offset = kEdgeBytes;
  partition.bytes = (target.bytes() / kEdgeBytes - 2) * kEdgeBytes;
  return partition;
}

Result<std::string> write_data_disk_table(const std::string& disk, const Partition& partition) {
  const std::string script =
      fmt::format("label: gpt\nstart={}, size={}, type={}, name=\"{}\"\n", partition.offset / 512,
                  partition.bytes / 512, kDataDiskType, kUnusedCopyLabel);
  PH_TRY(host::run_checked({"sfdisk", "--quiet", "--lock", "--wipe", "never", "--wipe-partitions", "never", disk},
                           {.input = script, .timeout = 60s}));
  PH_ASSIGN(const auto table, read_partitions(disk));
  if (table.partitions.size() != 1) return fail(disk_errors::bad_table, disk + " has not kept its partition table");
  return table.partitions.front().uuid;
}

}  // namespace

Result<std::string> write_data_disk(const Machine& machine, const std::string& disk, const CopyOptions& options,
                                    const Report& report) {
  if (std::error_code other; std::filesystem::equivalent(disk, machine.disk, other))
    return fail(disk_errors::in_use, disk + " holds the running system");
  if (const auto sectors = check_sector_size(disk); !sectors)
    return sectors.error().code == bootable_errors::sector_size
               ? fail(bootable_errors::sector_size, disk + " needs logical sectors of 512 bytes; it was not changed")
               : std::unexpected(sectors.error());
  PH_ASSIGN(const auto table, read_partitions(machine.disk));
  const auto own = std::ranges::find(table.partitions, kDataLabel, &Partition::label);
  if (own == table.partitions.end()) return fail(disk_errors::bad_table, machine.disk + " has no data partition");
  PH_ASSIGN(const Region source, Region::to_read(machine.disk, *own));
  PH_ASSIGN(const Partition partition, make_blank(disk, options));
  report("stopping the node, and copying its data");
  PH_TRY(options.stop_writers());
  PH_TRY(copy_data(options.data, source, disk, partition));
  // The table comes last, so the disk of an interrupted copy is still blank.
  return write_data_disk_table(disk, partition);
}

}  // namespace ph::update
