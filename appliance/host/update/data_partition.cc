#include "host/update/data_partition.h"

#include <grp.h>
#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>
#include <vector>

#include "base/log.h"
#include "host/helper/command.h"
#include "host/helper/durable_file.h"
#include "host/update/machine.h"
#include "host/update/recovery_key.h"

namespace ph::update {
namespace {

constexpr std::string_view kLuksMagic("LUKS\xba\xbe", 6);
constexpr std::string_view kVolume = "posthouse-data";
constexpr std::string_view kTypedKey = "/run/posthouse-system/typed-key";
constexpr Duration kTpmTimeout = 2min, kFormatTimeout = 10min, kTypingTimeout = 2min, kTableTimeout = 1min;

/// The conditions under which the TPM unseals the key.
const std::vector<std::string>& seal_options() {
  static const std::vector<std::string> options = {"--tpm2-device=auto", "--tpm2-public-key=" + std::string(kPolicyKey),
                                                   "--tpm2-public-key-pcrs=11",
                                                   "--tpm2-pcrs=12:sha256=" + std::string(64, '0')};
  return options;
}

/// Neither the initrd nor most starts need these modules. The kernel's own requests would search the initrd.
void load_modules() {
  (void)host::run_command({"modprobe", "--all", "--quiet", "loop", "dm-crypt", "crypto-aes", "crypto-xts", "crypto-ecb",
                           "tpm_crb", "tpm_tis", "sr_mod", "isofs"},
                          {.timeout = kTpmTimeout});
}

Result<> attach(const std::string& device, const std::string& key_file, const std::string& options) {
  // Without `discard`, dm-crypt drops the weekly TRIM. It reveals which blocks are free, and no content.
  PH_TRY(
      host::run_checked({"systemd-cryptsetup", "attach", std::string(kVolume), device, key_file, options + ",discard"},
                        {.timeout = kTpmTimeout}));
  return {};
}

/// Makes the partitions that are missing. `encrypted`: the data partition gets a key in the TPM and the label
/// posthouse-erase.
Result<> make_partitions(const std::string& disk, bool encrypted) {
  std::vector<std::string> command = {"systemd-repart", "--dry-run=no", "--definitions=/usr/lib/repart.d"};
  if (encrypted) {
    command.emplace_back("--definitions=/usr/lib/posthouse/encrypted.repart.d");
    command.insert(command.end(), seal_options().begin(), seal_options().end());
  }
  command.push_back(disk);
  PH_TRY(host::run_checked(command, {.timeout = kFormatTimeout}));
  return {};
}

/// Deletes partitions with the label posthouse-erase.
Result<> delete_erased(const std::string& disk) {
  PH_ASSIGN(const auto table, read_partitions(disk));
  for (const Partition& p : table.partitions) {
    if (p.label != kEraseLabel) continue;
    {
      PH_ASSIGN(const Region region, Region::of_partition(disk, p));
      PH_TRY(destroy_keys(region));
    }
    const std::string number = std::to_string(p.number);
    PH_TRY(host::run_checked({"sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", "--delete", disk, number},
                             {.timeout = kTableTimeout}));
    // The kernel refuses to forget a partition that udev reads; the lock excludes udev.
    PH_TRY(host::run_checked({"udevadm", "lock", "--device=" + disk, "partx", "--delete", "--nr", number, disk},
                             {.timeout = kTableTimeout}));
  }
  return {};
}

/// Stores the recovery key on the unlocked partition.
Result<> store_recovery_key(std::string_view key, const std::string& path) {
  const std::string place = "/run/posthouse-system/data", device = "/dev/mapper/" + std::string(kVolume);
  std::error_code error;
  std::filesystem::create_directories(place, error);
  if (::mount(device.c_str(), place.c_str(), "ext4", MS_NODEV | MS_NOSUID | MS_NOEXEC, nullptr) != 0)
    return fail_errno(disk_errors::failed, device, errno);
  const std::string file = place + path;
  std::filesystem::create_directories(std::filesystem::path(file).parent_path(), error);
  const group* administrators = ::getgrnam("posthouse-admin");
  auto stored = host::replace_file(file, key, {0640, 0, administrators ? administrators->gr_gid : 0});
  if (::umount(place.c_str()) != 0 && stored) return fail_errno(disk_errors::failed, place, errno);
  return stored;
}

Result<> check_tpm() {
  std::error_code error;
  if (std::filesystem::exists("/dev/tpmrm0", error)) return {};
  return fail(data_errors::no_tpm, "this machine has no TPM 2.0");
}

Result<> make_encrypted(const std::string& disk, const std::string& key_file) {
  std::error_code error;
  PH_TRY(check_tpm());
  if (!std::filesystem::exists(kPolicyKey, error))
    return fail(data_errors::no_policy, "the image was built without --secure-boot");
  PH_TRY(make_partitions(disk, true));
  PH_ASSIGN(const auto table, read_partitions(disk));
  const auto made = std::ranges::find(table.partitions, kEraseLabel, &Partition::label);
  if (made == table.partitions.end()) return fail(disk_errors::bad_table, disk + " has no new partition");
  const std::string device = partition_device(disk, made->number);
  // This also proves that the TPM unseals the key: if it does not, nothing is lost yet.
  PH_ASSIGN(const std::string key,
            host::run_checked({"systemd-cryptenroll", "--unlock-tpm2-device=auto", "--recovery-key", device},
                              {.timeout = kTpmTimeout}));
  PH_TRY(attach(device, "-", "tpm2-device=auto,headless=yes"));
  PH_TRY(store_recovery_key(normal_recovery_key(key.substr(0, key.find('\n'))), key_file));
  return label_partition(disk, made->number, std::string(kDataLabel));
}

/// Replaces the key in the previous TPM by one in the TPM that the machine has now. systemd-cryptenroll compares only
/// the conditions of a key, not its TPM, and would keep the old one. For this reason the old one is deleted first.
Result<> seal_again(const std::string& device, const std::string& key_file) {
  PH_TRY(check_tpm());
  PH_TRY(host::run_checked({"systemd-cryptenroll", "--wipe-slot=tpm2", device}, {.timeout = kTpmTimeout}));
  std::vector<std::string> command = {"systemd-cryptenroll", "--unlock-key-file=" + key_file};
  command.insert(command.end(), seal_options().begin(), seal_options().end());
  command.push_back(device);
  PH_TRY(host::run_checked(command, {.timeout = kTpmTimeout}));
  return {};
}

/// Unlocks the partition with the recovery key, and seals the key in the TPM that the machine has now.
Result<> recover(const std::string& device) {
  const std::string file(kTypedKey);
  std::string question = "The TPM of this machine does not unlock the data partition.\r\nRecovery key: ";
  for (;;) {
    PH_ASSIGN(const std::string key, ask_recovery_key(question, kTypingTimeout));
    PH_TRY(host::replace_file(file, key, {0600, 0, 0}));
    const auto opened = attach(device, file, "headless=yes");
    if (opened)
      if (auto sealed = seal_again(device, file); !sealed)
        log_error("data_key_not_sealed", {{"error", sealed.error().to_string()}});
    PH_TRY(host::remove_file(file));
    if (opened) return {};
    question = "This key does not fit.\r\nRecovery key: ";
  }
}

Result<> open_existing(const std::string& disk, const Partition& partition) {
  PH_ASSIGN(const Region region, Region::to_read(disk, partition));
  PH_ASSIGN(const bool encrypted, is_encrypted(region));
  if (!encrypted) return {};
  const std::string device = partition_device(disk, partition.number);
  const auto opened = attach(device, "-", "tpm2-device=auto,headless=yes");
  if (opened) return {};
  log_error("data_locked", {{"error", opened.error().to_string()}});
  return recover(device);
}

}  // namespace

Result<bool> is_encrypted(const Region& region) {
  std::array<char, kLuksMagic.size()> start{};
  PH_TRY(region.read(0, start));
  return std::string_view(start.data(), start.size()) == kLuksMagic;
}

Result<> destroy_keys(const Region& region) {
  PH_TRY(region.write(0, std::string(std::min(region.bytes(), kLuksHeaderBytes), '\0')));
  return region.sync();
}

Result<> seal_with_recovery_key(const std::string& device, std::string_view key) {
  const std::string file(kTypedKey);
  PH_TRY(host::replace_file(file, key, {0600, 0, 0}));
  const auto fits = host::run_checked(
      {"cryptsetup", "open", "--test-passphrase", "--disable-external-tokens", "--key-file", file, device},
      {.timeout = kTpmTimeout});
  Result<> sealed = fits ? seal_again(device, file) : fail(data_errors::locked, fits.error().detail);
  PH_TRY(host::remove_file(file));
  return sealed;
}

Result<> erase_at_next_start(const std::string& disk) {
  PH_ASSIGN(const auto table, read_partitions(disk));
  const auto data = std::ranges::find(table.partitions, kDataLabel, &Partition::label);
  if (data == table.partitions.end()) return fail(disk_errors::bad_table, disk + " has no data partition");
  return label_partition(disk, data->number, std::string(kEraseLabel));
}

Result<std::string> open_data_partition(const std::string& disk, const DataOptions& options) {
  load_modules();
  PH_TRY(delete_erased(disk));
  PH_ASSIGN(const auto table, read_partitions(disk));
  if (const auto data = std::ranges::find(table.partitions, kDataLabel, &Partition::label);
      data != table.partitions.end()) {
    PH_TRY(open_existing(disk, *data));
    return std::string();
  }
  // After an image was written to a larger disk, the backup GPT lies where the image ended. systemd-repart 257 then
  // finds no free space.
  (void)host::run_command({"sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", "--relocate", "gpt-bak-std", disk});
  std::string fault;
  if (options.encrypt()) {
    const auto made = make_encrypted(disk, options.recovery_key_file);
    if (made) return fault;
    fault = made.error().to_string();
    (void)host::run_command({"systemd-cryptsetup", "detach", std::string(kVolume)}, {.timeout = 60s});
    PH_TRY(delete_erased(disk));
  }
  PH_TRY(make_partitions(disk, false));
  return fault;
}

}  // namespace ph::update
