#include "node/storage_watch.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/session/records.h"

namespace ph::node {
namespace {

constexpr uint64_t kFreeMax = uint64_t{1} << 60;  // sums with it do not overflow
constexpr uint64_t kReleasedMin = 16ull << 20;    // less is not worth a compaction,
constexpr uint64_t kUsedShare = 4;                // nor is less than this part of the used space, which is rewritten,
constexpr uint64_t kFreeShare = 4;                // nor less than this part of the free space
constexpr uint64_t kUrgentMin = 1ull << 20;       // the first two if the garbage is larger than the free space
constexpr uint64_t kUrgentShare = 16;
constexpr Duration kLookSoon = 100ms;
constexpr Duration kPeakPeriod = 3s;
constexpr Duration kWritePause = 1s;
constexpr uint8_t kSpaceVersion = stored::version("session_space");
constexpr std::string_view kSpaceKey = stored::prefix("session_space");

session::BudgetFloor load_floor(port::KeyedStore& store, const commit::DiskReserve& reserve) {
  const auto disk = reserve.usable();
  const uint64_t capacity = disk ? std::min(disk->total - 2 * reserve.reserve_of(*disk), kFreeMax) : kFreeMax;
  const auto value = store.get(kSpaceKey);
  if (value && !*value) return {std::nullopt, capacity};
  Reader in(value ? ByteView(**value) : ByteView());
  const auto version = in.fixed<uint8_t>();
  const session::BudgetFloor::State state{.largest = in.varint(), .former = in.varint()};
  if (in.ok() && version == kSpaceVersion) return {state, capacity};
  stored::skipping("session_space");
  return {std::nullopt, capacity};
}

}  // namespace

StorageWatch::StorageWatch(port::Loop& loop, const commit::DiskReserve& reserve, port::KeyedStore& store,
                           commit::Committer& committer, const broker::StoredBytes& stored, session::DiskPool& disk,
                           Compact compact)
    : loop_(loop),
      reserve_(reserve),
      committer_(committer),
      stored_(stored),
      disk_(disk),
      floor_(load_floor(store, reserve)),
      compact_(std::move(compact)),
      timer_(loop.make_timer()) {
  disk_.set_floor(floor_.bytes());
  look();
}

/// A session is evicted during a compaction, which does not free its bytes. If the pool lost them before the next
/// compaction began, a publisher would be refused in between. So a look decides on that compaction first, and only then
/// tells the pool its space. What a running compaction gives back counts as free. If little else is free, publishers
/// wait for it.
void StorageWatch::look() {
  const auto spare = reserve_.spare();
  const uint64_t garbage = disk_.released() - released_;
  const uint64_t free = spare ? steady_spare(std::min(*spare, kFreeMax), garbage) : disk_.free();
  // During a compaction, a part of the garbage counts twice, and the floor would remember that.
  if (spare && !compacting_ && stored_.complete()) update_floor(disk_.used() + free);

  const bool worth_it = garbage >= std::max({kReleasedMin, disk_.used() / kUsedShare, free / kFreeShare});
  const bool collectable = garbage >= std::max(kUrgentMin, disk_.used() / kUrgentShare) && !reserve_.exhausted();
  if (!compacting_ && (worth_it || (collectable && garbage >= free))) compact();

  const uint64_t coming = compacting_ ? garbage : 0;
  disk_.set_awaits_compaction(spare && *spare < coming / 2);
  disk_.set_pause_below(collectable ? (garbage - coming) / 2 : 0);
  if (spare) disk_.set_free(free + coming, garbage - coming);
  const bool tight = compacting_ || (disk_.free() > 0 && disk_.used() > disk_.free());
  timer_->start(tight ? kLookSoon : commit::DiskReserve::kLookEvery, [this] { look(); });
}

/// A node without stored messages writes nothing, so that it stays idle while other programs use its disk.
void StorageWatch::update_floor(uint64_t space) {
  floor_.observe(disk_.used(), space);
  disk_.set_floor(floor_.bytes());
  if (disk_.used() == 0 || loop_.now() < write_at_ || !floor_.differs_from(written_)) return;
  written_ = floor_.state();
  write_at_ = loop_.now() + kWritePause;
  std::string value;
  put_fixed<uint8_t>(value, kSpaceVersion);
  put_varint(value, written_.largest);
  put_varint(value, written_.former);
  port::WriteBatch batch;
  batch.put(std::string(kSpaceKey), std::move(value));
  committer_.request_alone(std::move(batch), [] {}, commit::Sync::later);
}

/// The store writes its new files before it deletes the old ones, so each of its compactions takes tens of MB for a
/// moment. On a small disk, that would evict sessions and refuse publishers, although nothing more is stored. So the
/// space counts as it was at its peak of the last seconds. The difference comes from the margin between the broker's
/// limit and the reserve of the disk, and at most half of that is used. A compaction cannot take more than is stored,
/// so a larger loss of space counts at once.
uint64_t StorageWatch::steady_spare(uint64_t spare, uint64_t garbage) {
  const uint64_t taken = disk_.used() + garbage;
  if (!compacting_) {  // otherwise a part of the garbage is free already, and would count twice
    if (loop_.now() >= peak_.ends_at) peak_ = {0, peak_.present, loop_.now() + kPeakPeriod};
    if (spare > 0) peak_.present = std::max(peak_.present, taken + spare);
  }
  const auto usable = reserve_.usable();
  if (!usable || reserve_.exhausted()) return spare;
  const uint64_t peak = std::max(peak_.present, peak_.before);
  const uint64_t most = usable->available - std::min(usable->available, reserve_.reserve_of(*usable) / 2);
  return std::max(spare, std::min({peak - std::min(peak, taken), most, spare + taken}));
}

void StorageWatch::compact() {
  compacting_ = true;
  compact_(session::keys::kMessage, [this, released = disk_.released()] {
    compact_(session::keys::kEntry, [this, released] {
      compacting_ = false;
      released_ = released;
      peak_ = {};  // it may include garbage that the store had removed by itself
      log_info("store_compacted", {{"free_bytes", reserve_.spare().value_or(0)}});
      look();
    });
  });
}

}  // namespace ph::node
