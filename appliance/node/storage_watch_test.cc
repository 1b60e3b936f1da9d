#include "node/storage_watch.h"

#include <gtest/gtest.h>

#include <utility>

#include "base/log.h"
#include "base/random.h"
#include "core/session/records.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::node {
namespace {

constexpr uint64_t kMiB = 1ull << 20;

/// A broker with 100 MiB of space. As in LevelDB, a compaction frees only what was erased before its begin.
struct SmallDisk {
  SmallDisk() {
    log_configure(LogLevel::off, false);
    stored.move_to(std::make_shared<session::Budget>(pool));
    files.capacity = 200 * kMiB;
    files.other_bytes = [this] { return occupied; };
  }
  void store_message(uint64_t bytes) {
    stored.set(stored.bytes() + bytes);
    occupied += bytes;
  }
  void evict(uint64_t bytes) { stored.set(stored.bytes() - bytes); }
  void compact(port::Task done) {
    compaction->start(compaction_takes, [this, garbage = occupied - stored.bytes(), done = std::move(done)] mutable {
      occupied -= garbage;
      done();
    });
  }

  uint64_t occupied = 0;
  test::ManualLoop loop;
  test::ManualDisk queue{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  commit::Committer committer{loop, queue, store};
  commit::DiskReserve reserve{loop, files, "/", 50 * kMiB};
  broker::StoredBytes counted{loop, store, [](uint64_t) { return false; }};
  session::DiskPool pool;
  session::Charge stored;
  std::unique_ptr<port::Timer> compaction = loop.make_timer();
  Duration compaction_takes{};
};

/// Draws the size of the queues, the rate of the publisher, and the time that each eviction and compaction takes.
void publish_beside_evictions(Random random) {
  SmallDisk disk;
  const StorageWatch watch(disk.loop, disk.reserve, disk.store, disk.committer, disk.counted, disk.pool,
                           [&](ByteView prefix, port::Task done) {
                             if (prefix != session::keys::kMessage) return disk.loop.post(std::move(done));
                             disk.compact(std::move(done));
                           });
  const uint64_t queue_bytes = (2 + random.below(29)) * kMiB;
  const auto between_messages = std::chrono::milliseconds(1 + random.below(20));
  const Instant end = disk.loop.now() + 10min;
  for (int sent = 0; sent < 600;) {
    ASSERT_LT(disk.loop.now(), end) << "the publisher pauses for ever";
    disk.compaction_takes = std::chrono::milliseconds(10 + random.below(1500));
    disk.loop.advance(between_messages);
    if (disk.pool.excess() > 0 && random.below(20) == 0) disk.evict(queue_bytes);
    ASSERT_GT(disk.pool.free(), 0u) << "message " << sent << " is refused";
    if (disk.pool.makes_room()) continue;
    disk.store_message(kMiB / 2);
    ++sent;
  }
}

TEST(StorageWatch, no_publisher_is_refused_while_evictions_and_compactions_can_make_room) {
  for (uint64_t seed = 1; seed <= 1000; ++seed) {
    SCOPED_TRACE(seed);
    publish_beside_evictions(Random(seed));
  }
}

}  // namespace
}  // namespace ph::node
