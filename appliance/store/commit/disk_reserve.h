// DiskReserve: free space of a file system for writes that cannot wait: cursors and deletions, by which a full disk
// becomes empty, and the store's maintenance, without which a node that was killed on a full disk could not start. All
// writers of events (spools, received files) ask here first and stop at the reserve. Bursts cannot exceed it. Writes by
// other processes are not controlled. One object for each file system, shared by all its writers.
// It has blocks and inodes, because small files use up the inodes first.
//
// admit(), on the disk thread, enforces the reserve for each group. room(), on the loop, lets sources hold their events
// back earlier: after a refusal it returns false until there is space for the refused bytes. A full disk then costs one
// check per interval instead of repeated failing groups.
//
// Spare copies shrink as other data grows, and are gone before twice the reserve is reached. So they count as free
// space for all limits and forecasts, except for admit(), which needs the space at once.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "base/result.h"
#include "base/time.h"
#include "port/files.h"
#include "port/loop.h"

namespace ph::commit {

class DiskReserve {
 public:
  static constexpr Duration kLookEvery = std::chrono::milliseconds(200);
  static constexpr uint64_t kShareOfDisk = 4;  // a reserve is at most this part (1/4) of its file system

  /// `directory` must exist.
  DiskReserve(port::Loop& loop, port::Files& files, std::string directory, uint64_t reserve)
      : loop_(loop), files_(files), directory_(std::move(directory)), reserve_(reserve) {}
  DiskReserve(const DiskReserve&) = delete;
  DiskReserve& operator=(const DiskReserve&) = delete;

  /// Any thread. Changes the reserve.
  void set_reserve(uint64_t reserve) { reserve_.store(reserve, std::memory_order_relaxed); }
  /// Any thread. With false, the reserve has only the inodes that a start needs, instead of inodes_of().
  void set_full_inode_reserve(bool full) { full_inode_reserve_.store(full, std::memory_order_relaxed); }
  /// Any thread. Sets the size of the spare copies on this file system.
  void set_spare_copies(uint64_t bytes, uint64_t files) {
    spare_copy_bytes_.store(bytes, std::memory_order_relaxed);
    spare_copy_files_.store(files, std::memory_order_relaxed);
  }
  /// Any thread. Returns the space of the file system as if the spare copies were freed.
  Result<port::DiskSpace> space_without_spare_copies() const;
  /// Loop. Runs before room() reports a shortage, and frees spare copies. `refused`: the bytes that admit() has
  /// refused. May be null.
  std::function<void(uint64_t refused)> free_spare_copies;
  /// Disk thread. Returns file.no_space if `growth` more bytes would use the reserve. If the free space cannot be
  /// determined, nothing is refused; the write itself will fail.
  Result<> admit(uint64_t growth);
  /// Disk thread. Like admit(), but also leaves another reserve free for events, so that dead letters cannot stop the
  /// intake. Not counted as a refusal.
  Result<> admit_spare(uint64_t growth) const;
  /// Any thread. Returns the free bytes beyond twice the reserve, for users that leave the rest to events; nullopt if
  /// it cannot be determined.
  std::optional<uint64_t> spare() const;
  /// Any thread. Returns true if half of the reserve is gone. Events stop at the reserve, so they are not the cause.
  bool exhausted() const;
  /// Any thread. Returns the file system without its reserve; nullopt if it cannot be determined.
  std::optional<port::DiskSpace> usable() const;
  /// Returns the number of inodes in the full reserve.
  static uint64_t inodes_of(const port::DiskSpace& space);
  /// Any thread. Returns the number of bytes in the reserve.
  uint64_t reserve_of(const port::DiskSpace& space) const;
  /// Any thread. Returns the number of free bytes at which room() ends a shortage.
  uint64_t resumes_at(const port::DiskSpace& space) const;
  /// Loop. Returns true if events can be accepted. The result may be kLookEvery old.
  bool room();
  /// Loop. Returns true if room() has last found twice the reserve free, so that no group will be refused soon.
  bool ample() const { return ample_; }
  /// Loop. Returns the reason for the last false result of room(); nullopt if there is space.
  const std::optional<std::string>& shortage() const { return shortage_; }
  /// Returns the number of groups refused since the start.
  uint64_t refusals() const { return refusals_.load(std::memory_order_relaxed); }
  const std::string& directory() const { return directory_; }

 private:
  uint64_t inodes_kept(const port::DiskSpace& space) const;

  port::Loop& loop_;
  port::Files& files_;
  const std::string directory_;
  std::atomic<uint64_t> reserve_;
  std::atomic<bool> full_inode_reserve_ = true;
  std::atomic<uint64_t> refused_growth_ = 0;  // the largest refused growth since room() last returned true
  std::atomic<uint64_t> refusals_ = 0;
  std::atomic<uint64_t> spare_copy_bytes_ = 0;
  std::atomic<uint64_t> spare_copy_files_ = 0;
  std::optional<Instant> looked_;
  bool ample_ = false;
  std::optional<std::string> shortage_;
};

}  // namespace ph::commit
