// DeferredSyncs: makes small appends durable without a sync of their files. A copy of the bytes is part of the store
// batch of their group (write_copies.h), so the one sync of the store's preallocated journal covers all files of the
// group. A checkpoint syncs the files and removes the copies. Reasons: docs/commits.md of this floor.
//
// The owner of a file must never change its committed bytes, because a start writes the copies again.
//
// Bounds: an append that exceeds one of the limits below is refused, and its owner syncs the file.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "port/loop.h"
#include "store/commit/write_copies.h"

namespace ph::commit {

class DeferredSyncs {
 public:
  static constexpr uint64_t kAppendMax = WriteCopy::kBytesMax;
  static constexpr uint64_t kCheckpointBytes = 512 << 10;
  static constexpr uint64_t kBytesMax = 2 * kCheckpointBytes;
  static constexpr size_t kFilesMax = 128;  // each has a descriptor
  static constexpr Duration kCheckpointAfter = std::chrono::minutes(2);

  /// The disk thread must end before this object.
  DeferredSyncs(port::Loop& loop, port::DiskQueue& disk, port::Files& files, port::KeyedStore& store,
                std::string data_dir, size_t descriptors_max = kFilesMax);

  // --- loop
  /// Completes the files of the previous run. Call it before they are read. Errors: those of restore_files().
  Result<> recover();
  /// Queues a checkpoint, which also closes the descriptors of deleted files. `sync_store`: for an orderly end.
  void checkpoint(bool sync_store = false);
  /// Schedules the checkpoint of the latest group.
  void group_ended();
  /// Permits or forbids compressed copies, which the previous release cannot read. Forbidding removes the present ones.
  void permit_compression(bool permitted);

  // --- disk thread
  /// Takes over the sync of [offset, end), which the present group has appended to committed bytes of `file`. Returns
  /// false if the caller must sync the file. `last_write` spares a read if it is all of these bytes.
  bool defer(const std::string& path, port::File& file, uint64_t offset, uint64_t end, std::string last_write = {});
  /// Adds the copies of the present group to its entries.
  void commit(port::WriteBatch& entries, bool synced);
  /// Forgets the copies of the present group, which has failed.
  void abandon();
  /// Syncs the files of these directories and their committed sizes, before other programs may take them. Call it
  /// before the group's first defer(). Errors: file.*, of the store.
  Result<> sync_within(const std::set<std::string>& directories);

 private:
  struct Unsynced {
    std::unique_ptr<port::File> file;  // a descriptor of its own gets each write error, and follows a rename
    FileIdentity identity;
    std::vector<WriteCopy> copies;
    bool failed = false;  // a sync: the kernel does not write these pages again
  };
  using ByPath = std::map<std::string, Unsynced>;

  Result<ByPath::iterator> track(const std::string& path, port::File& file, uint64_t offset);
  StreamCompressor* compressor_for(const WriteCopy& copy);
  Result<> sync(const std::vector<ByPath::iterator>& some);
  Result<> sync_all(bool sync_store);
  Result<> remove_copies(bool synced);

  port::DiskQueue& disk_;
  port::Files& files_;
  port::KeyedStore& store_;
  const std::string data_dir_;
  const size_t files_max_;
  std::unique_ptr<port::Timer> timer_;
  std::atomic<bool> failing_ = false;  // the latest checkpoint
  std::atomic<uint64_t> bytes_ = 0;    // memory of all copies
  std::atomic<bool> compresses_ = false;

  // Disk thread.
  std::unique_ptr<StreamCompressor> zstd_;  // made when it is first needed
  ByPath unsynced_;
  std::vector<std::pair<ByPath::iterator, WriteCopy>> group_;
  port::WriteBatch removals_;
  uint64_t next_number_ = 0;
  bool store_unsynced_ = false;
};

}  // namespace ph::commit
