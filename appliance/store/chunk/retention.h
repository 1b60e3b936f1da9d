// Retention: deletes closed chunks by age and by size, the oldest first. It never deletes the target of `_current` or a
// later chunk, so never the open one, and spares the chunks that a named consumer needs, up to the operator's limit or
// until the disk is short. Owned by the files sink; it runs on the disk thread in its flush(), and examines a limited
// number of files with each group.
// The limits count the bytes of chunks and their context. Their blocks and inodes count only at the disk reserve
// (reserve_rule.h).
//
// The age of a chunk is the time since its last write. A clock that jumps ahead makes no file old: the jump is
// subtracted for files that were written before it. Only jumps while this process runs are detected.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "store/chunk/chunk_index.h"
#include "store/chunk/chunk_writer.h"
#include "store/chunk/position.h"

namespace ph::chunk {

/// Retention by size keeps this many reserves of inodes free, because dead letters stop at two.
inline constexpr uint64_t kInodeReserves = 3;

struct KeepRule {
  std::optional<Duration> keep;
  std::optional<uint64_t> max;              // bytes of closed chunks
  std::optional<Position> needed = {};      // of the slowest named consumer
  std::optional<uint64_t> needed_max = {};  // bytes of the newest chunks that stay for it; nullopt: all
  uint64_t needed_min = 0;                  // the same on a short disk, if there is no `needed_max`
  uint64_t recounted = ChunkIndex::kRecounted;
  bool counts_context = false;
};

/// Determines the age of a file with a clock that may jump.
class AgeClock {
 public:
  static constexpr Duration kJump = std::chrono::minutes(1);  // minimum difference that counts as a jump
  void tick(Instant now, WallTime wall);
  /// Returns the age of a file with this modification time. Negative: in the future.
  std::chrono::nanoseconds age_of(int64_t modified_ns) const;

 private:
  std::optional<Instant> last_;
  int64_t wall_ns_ = 0;
  int64_t jumped_ns_ = 0;
  int64_t before_jump_ns_ = 0;  // files written up to this time have the time of the clock before the jump
};

struct Removed {
  uint64_t chunks = 0;
  uint64_t bytes = 0;
  void add(uint64_t size) {
    ++chunks;
    bytes += size;
  }
  bool operator==(const Removed&) const = default;
};

/// The closed chunks that stay for a consumer only until the disk is short.
struct Spared {
  Usage usage;
  std::optional<int64_t> oldest_ns;  // modification time of the first of them, if no other chunk precedes it
  bool overdue = false;              // without the consumer, a limit of the category would have deleted that chunk
};

/// Result of a scan.
struct Holding {
  uint64_t bytes = 0;                // of all chunks that remain
  uint64_t chunks = 0;               // closed ones
  Usage removable;                   // closed chunks that do not stay for a consumer
  std::optional<int64_t> oldest_ns;  // modification time of the first of these
  Spared spared;
  bool complete = true;  // false: the budget ended the scan, and the next one continues
};

/// The chunks of one category that a group has deleted.
struct Deletions {
  Removed expired;
  Removed over_max;
  std::vector<Position> ends;
};

/// One category during one group.
class Retention {
 public:
  static constexpr int64_t kUnlinkCost = 4;  // in a budget, where a stat costs 1

  Retention(port::Directory& directory, const ChunkCategory& c, ChunkIndex& index, const KeepRule& rule,
            Deletions& deleted)
      : directory_(directory, c.name, c.context), category_(c), index_(index), rule_(rule), deleted_(deleted) {}

  /// Updates the index and deletes chunks by the rule. A file that cannot be deleted stays and is tried again.
  Result<Holding> look(const AgeClock& clock, int64_t& budget);
  /// Deletes the oldest chunk for a limit of all categories, and updates the result of look(). Returns the freed space.
  Result<Usage> remove_oldest(Holding& holding, const AgeClock& clock);
  /// Does the same for the oldest spared chunk, on a short disk.
  Result<Usage> remove_spared(Holding& holding, const AgeClock& clock);

 private:
  Result<std::optional<ChunkFile>> oldest_closed();
  Result<std::optional<ChunkFile>> removable(uint64_t open_bytes);
  bool too_old(const ChunkFile& chunk, const AgeClock& clock) const;
  bool too_much() const { return rule_.max && index_.total().bytes > *rule_.max; }
  Result<> find_first_spared(Spared& spared, const AgeClock& clock);
  Result<bool> remove(const ChunkFile& chunk, Removed& counter);
  Result<Usage> kept(uint64_t open_bytes);
  Result<uint64_t> measure_open();
  Position end_of(const ChunkFile& chunk) const;
  ChunkName first_open() const;

  ChunkDirectory directory_;
  const ChunkCategory& category_;
  ChunkIndex& index_;
  const KeepRule& rule_;
  Deletions& deleted_;
};

}  // namespace ph::chunk
