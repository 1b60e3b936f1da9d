// The rule by which categories with a `retain_size` give up their oldest chunks before the disk reaches its reserve,
// and the preview of that rule for a node whose data level does not have it yet. `retain_size` counts bytes, but a
// chunk of one line takes a whole block and an inode, so the disk can be full long before that limit. StoredSizes
// applies the rule; store/docs/disk_reserve.md has the reasons for its numbers.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

#include "base/data_level.h"
#include "port/files.h"
#include "store/chunk/category.h"
#include "store/chunk/chunk_index.h"
#include "store/commit/disk_reserve.h"

namespace ph::chunk {

/// Returns the inodes (`chunks`) and the blocks (`disk`) that the `removable` chunks have to free at this data level.
/// `space` is the file system of `reserve`.
Usage excess_at_reserve(const commit::DiskReserve& reserve, const port::DiskSpace& space, const Usage& removable,
                        DataLevel level);

/// Finds the chunks that would be deleted for an excess, the oldest of all categories first, and deletes none.
class RemovalPreview {
 public:
  static constexpr uint64_t kChunksMax = 50'000;  // examined; then the result is partial

  struct Candidate {
    const Category* category = nullptr;  // must outlive the preview, and must not be scanned meanwhile
    uint64_t removable = 0;              // chunks; at least one
    ChunkName next = {};                 // the earlier ones are in `taken`
    Usage taken = {};
  };

  RemovalPreview(Usage excess, std::vector<Candidate> candidates);

  /// Disk thread. Examines about `budget` files.
  void step(port::Files& files, int64_t budget);
  bool done() const { return excess_ == Usage{} || by_age_.empty() || examined_ == kChunksMax; }
  ReservePreview result() const;

 private:
  Result<> take_oldest(port::Files& files, size_t index);

  Usage excess_;
  std::vector<Candidate> candidates_;
  std::multimap<int64_t, size_t> by_age_;  // modification time of the next chunk -> index of its candidate
  uint64_t examined_ = 0;
};

}  // namespace ph::chunk
