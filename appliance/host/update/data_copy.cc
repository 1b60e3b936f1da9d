#include "host/update/data_copy.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>

#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/inventory/inventory.h"
#include "host/update/data_partition.h"

namespace ph::update {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kDataBlock = 4096, kBytesPerInode = 16384;
constexpr Duration kDataCopyMax = std::chrono::hours(12);
constexpr const char* kNewVolume = "posthouse-new-data";

Result<> verify_copy(const DataCopy& data, const std::string& file_system) {
  PH_TRY(host::run_checked({"e2fsck", "-fn", file_system}, {.timeout = kDataCopyMax}));
  for (const std::string& path : data.verified) {
    std::error_code missing;
    const std::string inner = host::inner_path(fs::canonical(path, missing), data.directory);
    const auto original = host::read_file(path, host::kCommandOutputMax);
    if (inner.empty() || inner.contains('"') || !original) continue;  // beyond the syntax or the output of debugfs
    if (host::run_checked({"debugfs", "-R", fmt::format("cat \"/{}\"", inner), file_system}) != *original)
      return fail(disk_errors::failed, "the copy of " + path + " differs from the original");
  }
  return {};
}

Result<> make_file_system(const DataCopy& data, const std::string& device, uint64_t offset, uint64_t bytes) {
  // Block size, inode size and reserve are those that systemd-repart gives to the partition of a first start.
  PH_TRY(host::run_checked({"mke2fs",
                            "-q",
                            "-F",
                            "-t",
                            "ext4",
                            "-T",
                            "default",
                            "-b",
                            std::to_string(kDataBlock),
                            "-I",
                            "256",
                            "-m",
                            "0",
                            "-L",
                            std::string(kDataLabel),
                            "-E",
                            fmt::format("nodiscard,offset={}", offset),
                            "-d",
                            data.directory,
                            device,
                            std::to_string(bytes / kDataBlock)},
                           {.timeout = kDataCopyMax}));
  return verify_copy(data, fmt::format("{}?offset={}", device, offset));
}

Result<> make_encrypted_file_system(const DataCopy& data, const std::string& disk, const Partition& to) {
  PH_ASSIGN(std::string loop, host::run_checked({"losetup", "--find", "--show", "--offset", std::to_string(to.offset),
                                                 "--sizelimit", std::to_string(to.bytes), disk}));
  std::erase(loop, '\n');
  Result<> made = [&]() -> Result<> {
    PH_TRY(host::run_checked({"systemd-cryptsetup", "attach", kNewVolume, loop, "-", "tpm2-device=auto,headless=yes"},
                             {.timeout = 2min}));
    return make_file_system(data, std::string("/dev/mapper/") + kNewVolume, 0, to.bytes - kLuksHeaderBytes);
  }();
  (void)host::run_command({"udevadm", "settle", "--timeout=20"});  // udev reads the new file system
  (void)host::run_command({"systemd-cryptsetup", "detach", kNewVolume});
  (void)host::run_command({"losetup", "--detach", loop});
  return made;
}

}  // namespace

uint64_t data_bytes_needed(const std::string& directory) {
  uint64_t total = 0;
  std::error_code gone, other;  // the node still runs
  for (fs::recursive_directory_iterator at(directory, gone), end; !gone && at != end; at.increment(gone)) {
    const uint64_t size = at->is_symlink(other) ? 0 : at->file_size(other);
    total += std::max(kBytesPerInode, other ? 0 : size + kDataBlock);
  }
  return total + total / 8 + (128ULL << 20);  // for the journal, the tables, and the reserve of the node
}

Result<> copy_data(const DataCopy& data, const Region& from, const std::string& disk, const Partition& to) {
  PH_ASSIGN(const bool encrypted, is_encrypted(from));
  {
    std::string header(kLuksHeaderBytes, '\0');  // zeros erase the keys of an earlier installation
    if (encrypted) PH_TRY(from.read(0, header));
    PH_ASSIGN(const Region target, Region::of_disk(disk));
    PH_TRY(target.write(to.offset, header));
    PH_TRY(target.sync());
  }
  return encrypted ? make_encrypted_file_system(data, disk, to) : make_file_system(data, disk, to.offset, to.bytes);
}

}  // namespace ph::update
