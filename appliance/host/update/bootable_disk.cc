#include "host/update/bootable_disk.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <sstream>

#include "host/helper/command.h"
#include "host/update/machine.h"

namespace ph::update {
namespace {

constexpr int kImageSectorBytes = 512;
constexpr uint64_t kTableAreaBytes = 1024ULL * 1024;  // at each end of a disk
constexpr size_t kBoardLoaderHeadBytes = 4096;  // Rockchip's header is at its start, that of i.MX 8M Mini at 1 KiB
constexpr const char* kBootEntryLabel = "posthouse";

Result<> copy_board_loader(const std::string& source_disk, const Region& target) {
  PH_ASSIGN(const Region source, Region::to_read_file(source_disk));
  std::string loader(kBoardLoaderEnd - kBoardLoaderBegin, '\0');
  PH_TRY(source.read(kBoardLoaderBegin, loader));
  if (loader.find_first_not_of('\0') >= kBoardLoaderHeadBytes) return {};
  return target.write(kBoardLoaderBegin, loader);
}

Result<> replace_boot_entries(const std::string& disk, std::string_view architecture) {
  PH_ASSIGN(const auto table, read_partitions(disk));
  const auto boot = std::ranges::find(table.partitions, kBootPartitionType, &Partition::type);
  if (boot == table.partitions.end()) return fail(disk_errors::bad_table, "no boot partition");
  PH_ASSIGN(const std::string before, host::run_checked({"efibootmgr"}));
  PH_TRY(host::run_checked({"efibootmgr", "--create", "--disk", disk, "--part", std::to_string(boot->number), "--label",
                            kBootEntryLabel, "--loader",
                            architecture == "arm64" ? R"(\EFI\BOOT\BOOTAA64.EFI)" : R"(\EFI\BOOT\BOOTX64.EFI)"}));
  // The firmware has little memory for entries. One that stays is behind the new one, so it does not affect the start.
  for (const std::string& number : unused_boot_entries(before))
    (void)host::run_command({"efibootmgr", "--bootnum", number, "--delete-bootnum"});
  return {};
}

}  // namespace

Result<> check_sector_size(const std::string& disk) {
  const host::Descriptor file(::open(disk.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat status{};
  int bytes = kImageSectorBytes;
  if (!file.open() || ::fstat(file.get(), &status) != 0 ||
      (S_ISBLK(status.st_mode) && ::ioctl(file.get(), BLKSSZGET, &bytes) != 0))
    return fail_errno(disk_errors::failed, disk, errno);
  if (bytes == kImageSectorBytes) return {};
  return fail(bootable_errors::sector_size,
              fmt::format("{} has sectors of {} bytes, and the system starts only from sectors of {} bytes; the disk "
                          "was not changed",
                          disk, bytes, kImageSectorBytes));
}

Result<> clear_disk(const Region& target, const std::string& source_disk, const PartitionTable& source_table) {
  const bool has_room =
      std::ranges::all_of(source_table.partitions, [](const Partition& p) { return p.offset >= kBoardLoaderEnd; });
  // ISO 9660 and btrfs have their signatures in the loader's range. --force, because `target` is open exclusively.
  if (has_room) PH_TRY(host::run_checked({"wipefs", "--all", "--force", target.name()}));
  PH_TRY(target.write(0, std::string(has_room ? kBoardLoaderBegin : kTableAreaBytes, '\0')));
  PH_TRY(target.write(target.bytes() - kTableAreaBytes, std::string(kTableAreaBytes, '\0')));
  if (has_room) PH_TRY(copy_board_loader(source_disk, target));
  return target.sync();
}

Result<> add_boot_entry(const std::string& disk, std::string_view architecture) {
  const auto replaced = replace_boot_entries(disk, architecture);
  if (replaced) return {};
  return fail(bootable_errors::no_boot_entry,
              fmt::format("no UEFI boot entry was made; if {} does not start, select it in the firmware's menu ({})",
                          disk, replaced.error().detail));
}

std::vector<std::string> unused_boot_entries(const std::string& listing) {
  constexpr std::string_view current = "BootCurrent: ";
  constexpr size_t number_at = 4, digits = 4, label_at = 10;  // "Boot0003* LABEL<tab>DEVICE"
  std::vector<std::string> numbers;
  std::string running;
  std::istringstream lines(listing);
  for (std::string line; std::getline(lines, line);) {
    line = line.substr(0, line.find('\t'));
    if (line.starts_with(current)) running = line.substr(current.size());
    if (line.starts_with("Boot") && line.size() > label_at && line.substr(label_at) == kBootEntryLabel)
      numbers.push_back(line.substr(number_at, digits));
  }
  std::erase(numbers, running);
  return numbers;
}

}  // namespace ph::update
