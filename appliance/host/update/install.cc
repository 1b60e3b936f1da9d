#include "host/update/install.h"

#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "base/log.h"
#include "host/helper/descriptor.h"
#include "host/update/boot_files.h"
#include "host/update/interfaces.h"
#include "host/update/version.h"
#include "host/update/versions.h"

namespace ph::update {
namespace {

/// Written bytes after which the disk is synced. A power cut costs their download again, and the daemon's own syncs
/// wait for them.
constexpr uint64_t kSyncEvery = 1024ULL * 1024;
constexpr uint64_t kSearchStep = 4ULL * 1024 * 1024;
constexpr std::string_view kEmptyLabel = "_empty";

bool all_zero(std::span<const char> bytes) {
  return std::all_of(bytes.begin(), bytes.end(), [](char c) { return c == 0; });
}

Result<> check_version(const Machine& machine, const Manifest& update, const Versions& versions,
                       const InstallOptions& options) {
  if (!versions.is(machine.root_hash, VersionState::good))
    return fail(install_errors::not_blessed,
                "version " + machine.version + " waits for its health gate; see `posthouse image list`");
  if (versions.is(update.root_hash, VersionState::failed))
    return fail(install_errors::failed_before, "this build of version " + update.version + " failed its health gate");
  const auto order = compare_versions(update.version, machine.version);
  if (order == 0)
    return fail(install_errors::same_version, "another build of version " + update.version + " is running");
  if (order < 0 && !options.allow_downgrade)
    return fail(install_errors::older, "version " + update.version + " is older than the running version " +
                                           machine.version + "; --allow-downgrade installs it");
  if (compare_versions(machine.version, update.readable_from) < 0)
    return fail(install_errors::skips_version, "version " + update.version + " writes data that version " +
                                                   machine.version + " cannot read after a rollback; install version " +
                                                   update.readable_from + " first");
  return {};
}

Result<> check_sizes(const Manifest& update, const Slot& slot) {
  if (update.root.bytes > slot.root.bytes || update.verity.bytes > slot.verity.bytes)
    return fail(install_errors::too_large, "the update is larger than the slot");
  return {};
}

Result<Slots> slots_of(const Machine& machine) {
  PH_ASSIGN(const auto table, read_partitions(machine.disk));
  return find_slots(table, machine);
}

/// Counts the bytes of the leading chunks that `region` holds. Returns whether the whole part is there.
Result<bool> count_present(const Part& part, const Region& region, uint64_t& present) {
  std::string buffer(part.chunk_bytes, '\0');
  for (size_t i = 0; i < part.chunks.size(); ++i) {
    if (part.chunks[i].empty()) continue;
    const std::span<char> chunk(buffer.data(), part.bytes_of(i));
    if (i * uint64_t{part.chunk_bytes} + chunk.size() > region.bytes()) return false;
    PH_TRY(region.read(i * uint64_t{part.chunk_bytes}, chunk));
    if (sha256({chunk.data(), chunk.size()}) != part.chunks[i]) return false;
    present += chunk.size();
  }
  return true;
}

/// Returns the file of the boot partition that holds the UKI of an interrupted or earlier installation.
std::string present_uki(const Machine& machine, const std::string& version) {
  const auto file = BootFiles(machine.boot).find(version);
  if (file && *file) return machine.boot + "/" + (*file)->name;
  return BootFiles(machine.boot).partial(version);
}

Result<uint64_t> find_resume(const Machine& machine, const Manifest& update, const Slot& slot) {
  uint64_t present = 0;
  PH_ASSIGN(const Region root, Region::to_read(machine.disk, slot.root));
  PH_ASSIGN(bool whole, count_present(update.root, root, present));
  if (!whole) return present;
  PH_ASSIGN(const Region verity, Region::to_read(machine.disk, slot.verity));
  PH_ASSIGN(whole, count_present(update.verity, verity, present));
  if (!whole) return present;
  const auto uki = Region::to_read_file(present_uki(machine, update.version));
  if (uki) PH_TRY(count_present(update.uki, *uki, present));
  return present;
}

/// Writes parts from a stream of chunks.
class PartWriter {
 public:
  PartWriter(uint64_t resume, uint64_t total, const ReadBytes& read, const Report& report)
      : resume_(resume), total_(total), read_(read), report_(report) {}

  Result<> write(const Part& part, const Region& region) {
    buffer_.resize(part.chunk_bytes);
    for (size_t i = 0; i < part.chunks.size(); ++i) {
      const uint64_t offset = i * uint64_t{part.chunk_bytes};
      const std::span<char> chunk(buffer_.data(), part.bytes_of(i));
      PH_TRY(part.chunks[i].empty() ? write_zeros(region, offset, chunk)
                                    : write_chunk(part.chunks[i], region, offset, chunk));
      if (unsynced_ >= kSyncEvery) PH_TRY(sync(region));
    }
    return sync(region);
  }

 private:
  Result<> write_zeros(const Region& region, uint64_t offset, std::span<char> chunk) {
    PH_TRY(region.read(offset, chunk));
    if (all_zero(chunk)) return {};  // most of a slot: the write would wear the medium
    std::fill(chunk.begin(), chunk.end(), '\0');
    unsynced_ += chunk.size();
    return region.write(offset, chunk);
  }

  Result<> write_chunk(const std::string& digest, const Region& region, uint64_t offset, std::span<char> chunk) {
    const bool present = done_ < resume_;
    PH_TRY(present ? region.read(offset, chunk) : read_exactly(read_, chunk));
    if (sha256({chunk.data(), chunk.size()}) != digest)
      return fail(install_errors::damaged, present ? "the slot changed meanwhile; repeat the update"
                                                   : "the update is damaged at byte " + std::to_string(done_));
    if (!present) {
      PH_TRY(region.write(offset, chunk));
      unsynced_ += chunk.size();
    }
    done_ += chunk.size();
    if (const uint64_t percent = done_ * 100 / total_; percent >= reported_ + 5) {
      reported_ = percent;
      report_("installing: " + std::to_string(percent) + " %");
    }
    return {};
  }

  Result<> sync(const Region& region) {
    unsynced_ = 0;
    return region.sync();
  }

  uint64_t resume_, total_, done_ = 0, unsynced_ = 0, reported_ = 0;
  const ReadBytes& read_;
  const Report& report_;
  std::string buffer_;
};

/// Returns success if the TPM will open the data for this kernel image: it contains the key that the data were sealed
/// for.
Result<> check_policy(const Machine& machine, const Region& uki) {
  const std::string& key = machine.policy_key;
  if (key.empty()) return {};
  std::string buffer;
  for (uint64_t at = 0; at < uki.bytes(); at += kSearchStep) {
    buffer.resize(std::min<uint64_t>(uki.bytes() - at, kSearchStep + key.size() - 1));  // also across the step's end
    PH_TRY(uki.read(at, buffer));
    if (buffer.contains(key)) return {};
  }
  return fail(install_errors::locks_data,
              "the TPM would not open the encrypted data for this version: it must be built with --secure-boot and the "
              "same key as the running one");
}

/// Locks the directory itself: a lock file could not be made on a full data partition.
Result<host::Descriptor> lock_updates(const std::string& directory) {
  host::Descriptor lock(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!lock.open()) return fail_errno(disk_errors::failed, directory, errno);
  if (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) return fail(install_errors::busy, "another update is running");
  return lock;
}

}  // namespace

std::vector<std::string> load_keys(const std::string& directory) {
  std::vector<std::string> keys;
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end; at.increment(error)) {
    if (at->path().extension() != ".pub") continue;
    std::ostringstream text;
    text << std::ifstream(at->path()).rdbuf();
    keys.push_back(text.str());
  }
  return keys;
}

Result<Plan> plan_update(const Machine& machine, const UpdateHeader& header, const InstallOptions& options) {
  PH_TRY(verify_signature(header, load_keys(machine.keys)));
  const Manifest& update = header.manifest;
  if (update.architecture != machine.architecture)
    return fail(install_errors::wrong_architecture,
                "the update is for " + update.architecture + ", this machine is " + machine.architecture);
  if (update.root_hash == machine.root_hash) return Plan{.running = true};
  PH_TRY(check_version(machine, update, Versions::load(machine.state), options));
  PH_ASSIGN(const Slots slots, slots_of(machine));
  PH_TRY(check_sizes(update, slots.other));
  PH_ASSIGN(const uint64_t resume, find_resume(machine, update, slots.other));
  return Plan{.running = false, .resume_bytes = resume};
}

Result<> install_update(const Machine& machine, const UpdateHeader& header, const InstallOptions& options,
                        uint64_t resume_bytes, const ReadBytes& read, const Report& report) {
  PH_TRY(verify_signature(header, load_keys(machine.keys)));
  const Manifest& update = header.manifest;
  if (update.architecture != machine.architecture || update.root_hash == machine.root_hash)
    return fail(install_errors::wrong_architecture, "the update is not for this machine, or is running");
  PH_ASSIGN(const host::Descriptor lock, lock_updates(machine.state));
  Versions versions = Versions::load(machine.state);
  PH_TRY(check_version(machine, update, versions, options));
  PH_ASSIGN(const Slots slots, slots_of(machine));
  const Slot& slot = slots.other;
  PH_TRY(check_sizes(update, slot));

  const BootFiles boot(machine.boot);
  PH_ASSIGN(const std::string uki_path, boot.prepare(update.version, machine.version));
  for (const Partition* p : {&slot.root, &slot.verity})
    if (p->label != kEmptyLabel) PH_TRY(label_partition(machine.disk, p->number, std::string(kEmptyLabel)));

  PartWriter writer(resume_bytes, std::max<uint64_t>(update.payload_bytes(), 1), read, report);
  {
    PH_ASSIGN(const Region root, Region::of_partition(machine.disk, slot.root));
    PH_TRY(writer.write(update.root, root));
    PH_ASSIGN(const Region verity, Region::of_partition(machine.disk, slot.verity));
    PH_TRY(writer.write(update.verity, verity));
    PH_ASSIGN(const Region uki, Region::of_file(uki_path, update.uki.bytes));
    PH_TRY(writer.write(update.uki, uki));
    PH_TRY(check_policy(machine, uki));
  }
  const std::string label = "posthouse_" + update.version;
  PH_TRY(name_partition(machine.disk, slot.verity.number, update.verity_uuid(), label + "_verity"));
  PH_TRY(name_partition(machine.disk, slot.root.number, update.root_uuid(), label));
  versions.set(update.version, update.root_hash, VersionState::installed);
  versions.set_rollback_to(compare_versions(update.version, machine.version) < 0 ? update.version : "");
  if (auto saved = versions.save(); !saved) log_warn("versions_not_saved", {{"error", saved.error().to_string()}});
  record_interfaces(machine);
  PH_TRY(boot.activate(update.version));
  // The loader prefers the newest version. An older one starts only if the running one is excluded.
  if (compare_versions(update.version, machine.version) < 0) PH_TRY(boot.exclude(machine.version));
  log_info("update_installed", {{"version", update.version}, {"root_hash", update.root_hash}});
  return {};
}

Result<std::string> check_other_slot(const Machine& machine) {
  PH_ASSIGN(const Slots slots, slots_of(machine));
  const std::string version = slots.other.version();
  const BootFiles boot(machine.boot);
  PH_ASSIGN(const auto file, version.empty() ? Result<std::optional<BootFile>>() : boot.find(version));
  if (!file) return fail(install_errors::damaged, "the other slot holds no version");
  if (Versions::load(machine.state).is(slots.other.root_hash(), VersionState::failed))
    return fail(install_errors::failed_before, "version " + version + " in the other slot failed its health gate");
  return version;
}

Result<std::string> select_other_slot(const Machine& machine) {
  PH_ASSIGN(const std::string version, check_other_slot(machine));
  if (!machine.data_level.empty() && compare_versions(version, machine.data_level) < 0)
    return fail(install_errors::unreadable_data,
                "version " + version + " cannot open data of level " + machine.data_level);
  PH_ASSIGN(const Slots slots, slots_of(machine));
  const BootFiles boot(machine.boot);
  Versions versions = Versions::load(machine.state);
  versions.set_rollback_to(version);
  // A full disk must not prevent a rollback.
  if (auto saved = versions.save(); !saved) log_warn("versions_not_saved", {{"error", saved.error().to_string()}});
  PH_TRY(versions.is(slots.other.root_hash(), VersionState::good) ? boot.bless(version) : boot.arm(version));
  PH_TRY(boot.exclude(machine.version));
  return version;
}

}  // namespace ph::update
