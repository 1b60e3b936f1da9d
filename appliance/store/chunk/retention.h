// Retention: deletes closed chunks by age and by size, the oldest first. It never deletes the target of `_current` or a
// later chunk, so never the open one, and keeps the chunks that a named consumer needs, up to a limit. Owned by the
// files sink; scans and removals run on the disk thread in its flush(), a few categories with each group.
//
// The age of a chunk is the time since its last write. A clock that jumps ahead makes no file old: the jump is
// subtracted for files that were written before it. Only jumps while this process runs are detected.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "store/chunk/chunk_writer.h"
#include "store/chunk/position.h"

namespace ph::chunk {

struct KeepRule {
  std::optional<Duration> keep;
  std::optional<uint64_t> max;          // bytes of closed chunks
  std::optional<Position> needed = {};  // of the slowest named consumer
  uint64_t needed_max = 0;              // bytes of the newest chunks that stay for it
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

struct ClosedChunk {
  std::string file;
  uint64_t bytes = 0;
  int64_t modified_ns = 0;
  ChunkName name = {};

  Position end() const { return {name, bytes}; }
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

/// Result of a scan.
struct Holding {
  uint64_t bytes = 0;               // of all chunks that remain
  uint64_t closed_bytes = 0;        // of those that are closed, and do not stay for a consumer
  std::vector<ClosedChunk> oldest;  // of these, at most kOldestMax
  bool more = false;                // there are further ones
  Removed expired;
  Removed over_max;
  std::vector<Position> deleted;  // ends of the deleted chunks
};

class Retention {
 public:
  static constexpr size_t kOldestMax = 16;
  static constexpr size_t kRemovedPerLook = 256;

  explicit Retention(port::Files& files) : files_(files) {}

  /// Scans the category and deletes chunks by its rule. A file that cannot be deleted stays and is tried again.
  Result<Holding> look(const ChunkCategory& c, const KeepRule& rule, const AgeClock& clock);
  /// Deletes one more chunk, if it is still closed and unchanged. Returns the number of freed bytes.
  uint64_t remove(const ChunkCategory& c, const ClosedChunk& chunk);

 private:
  bool unlink(const ChunkCategory& c, const ClosedChunk& chunk);
  port::Files& files_;
};

}  // namespace ph::chunk
