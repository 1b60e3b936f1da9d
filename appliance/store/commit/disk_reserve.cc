#include "store/commit/disk_reserve.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/log.h"

namespace ph::commit {
namespace {

constexpr uint64_t kSlackMax = 4ull << 20;  // above the reserve, before intake goes on: no stopping at every segment
constexpr uint64_t kMiB = 1ull << 20;
constexpr uint64_t kInodesMin = 32;  // a start and a compaction of the store
constexpr uint64_t kInodesMax = 4096;
constexpr uint64_t kShareOfInodes = 32;

std::string inode_shortage(const std::string& directory, const port::DiskSpace& space, uint64_t wanted) {
  return fmt::format("{}: {} of {} inodes are free, and {} are needed; the file system has too many files", directory,
                     space.inodes_available, space.inodes, wanted);
}

}  // namespace

uint64_t DiskReserve::inodes_of(const port::DiskSpace& space) {
  return std::min(std::clamp(space.inodes / kShareOfInodes, kInodesMin, kInodesMax), space.inodes / kShareOfDisk);
}

uint64_t DiskReserve::inodes_kept(const port::DiskSpace& space) const {
  return std::min(inodes_of(space), full_inode_reserve_.load(std::memory_order_relaxed) ? kInodesMax : kInodesMin);
}

Result<port::DiskSpace> DiskReserve::space_without_spare_copies() const {
  PH_ASSIGN(port::DiskSpace space, files_.space(directory_));
  space.available += std::min(spare_copy_bytes_.load(std::memory_order_relaxed), UINT64_MAX - space.available);
  if (space.inodes > 0) space.inodes_available += spare_copy_files_.load(std::memory_order_relaxed);
  return space;
}

std::optional<port::DiskSpace> DiskReserve::usable() const {
  auto space = space_without_spare_copies();
  if (!space) return std::nullopt;
  space->available -= std::min(space->available, reserve_of(*space));
  space->inodes_available -= std::min(space->inodes_available, inodes_kept(*space));
  return *space;
}

uint64_t DiskReserve::reserve_of(const port::DiskSpace& space) const {
  return std::min(reserve_.load(std::memory_order_relaxed), space.total / kShareOfDisk);
}

/// There must be space for the refused bytes, unless they could never fit: then they are written in smaller groups.
uint64_t DiskReserve::resumes_at(const port::DiskSpace& space) const {
  const uint64_t reserve = reserve_of(space);
  const uint64_t growth = std::min<uint64_t>(refused_growth_, space.total / 8);
  return reserve + std::max(growth, std::min(kSlackMax, reserve / 4));
}

Result<> DiskReserve::admit(uint64_t growth) {
  auto space = files_.space(directory_);
  if (!space) return {};
  uint64_t reserve = reserve_of(*space);
  const bool has_inodes = space->inodes_available >= inodes_kept(*space);
  if (has_inodes && space->available >= reserve && space->available - reserve >= growth) return {};
  if (growth > refused_growth_) refused_growth_ = growth;  // written on the disk thread, but for its reset
  refusals_.fetch_add(1, std::memory_order_relaxed);
  if (!has_inodes) return fail(port::file_errors::no_space, inode_shortage(directory_, *space, inodes_kept(*space)));
  return fail(port::file_errors::no_space,
              fmt::format("{}: {} MiB are left, of which {} MiB are the reserve; {} bytes do not fit", directory_,
                          space->available / kMiB, reserve / kMiB, growth));
}

Result<> DiskReserve::admit_spare(uint64_t growth) const {
  auto space = space_without_spare_copies();
  if (!space) return {};
  if (space->inodes_available < 2 * inodes_kept(*space))
    return fail(port::file_errors::no_space, inode_shortage(directory_, *space, 2 * inodes_kept(*space)));
  const uint64_t kept = 2 * reserve_of(*space);
  if (space->available >= kept && space->available - kept >= growth) return {};
  return fail(port::file_errors::no_space, fmt::format("{}: {} MiB are left, of which {} MiB are kept for events",
                                                       directory_, space->available / kMiB, kept / kMiB));
}

std::optional<uint64_t> DiskReserve::spare() const {
  const auto space = space_without_spare_copies();
  if (!space) return std::nullopt;
  // These users make few files, so they go on while events wait for inodes.
  if (space->inodes_available < inodes_kept(*space) / 2) return 0;
  return space->available - std::min(space->available, 2 * reserve_of(*space));
}

bool DiskReserve::exhausted() const {
  const auto space = files_.space(directory_);
  return space && (space->available <= reserve_of(*space) / 2 || space->inodes_available < inodes_kept(*space) / 2);
}

bool DiskReserve::room() {
  const Instant now = loop_.now();
  if (looked_ && now - *looked_ < kLookEvery && refused_growth_ == 0) return !shortage_;
  if (looked_ && shortage_ && now - *looked_ < kLookEvery) return false;
  looked_ = now;
  auto space = space_without_spare_copies();
  ample_ = !space || (space->available >= 2 * reserve_of(*space) && space->inodes_available >= 2 * inodes_kept(*space));
  if (!space) return !shortage_;
  const uint64_t reserve = reserve_of(*space);
  // Another program may have taken the space since the spare copies were last limited.
  if (free_spare_copies && (refused_growth_ > 0 || space->available < spare_copy_bytes_ + resumes_at(*space) ||
                            space->inodes_available < spare_copy_files_ + 2 * inodes_kept(*space)))
    free_spare_copies(refused_growth_);
  const bool was_short = shortage_ || refused_growth_ > 0;
  const uint64_t wanted = resumes_at(*space);
  const uint64_t inodes_wanted = inodes_kept(*space) + inodes_kept(*space) / 4;
  const bool has_inodes = space->inodes_available >= (was_short ? inodes_wanted : inodes_kept(*space));
  if (has_inodes && space->available >= (was_short ? wanted : reserve)) {
    if (shortage_) log_info("disk_has_room", {{"directory", directory_}, {"free_bytes", space->available}});
    shortage_.reset();
    refused_growth_ = 0;
    return true;
  }
  if (!shortage_)
    log_error("disk_full", {{"directory", directory_},
                            {"free_bytes", space->available},
                            {"reserve", reserve},
                            {"free_inodes", space->inodes_available}});
  shortage_ = fmt::format("{}: {} MiB are free; intake waits until there are {} MiB, of which {} MiB are the reserve",
                          directory_, space->available / kMiB, (wanted + kMiB - 1) / kMiB, reserve / kMiB);
  if (!has_inodes) shortage_ = inode_shortage(directory_, *space, inodes_wanted);
  return false;
}

}  // namespace ph::commit
