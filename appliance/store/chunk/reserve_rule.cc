#include "store/chunk/reserve_rule.h"

#include <algorithm>
#include <utility>

#include "base/release_features.h"
#include "store/chunk/retention.h"

namespace ph::chunk {
namespace {

// The rule frees inodes only while chunks have this part of all: other files must not cost a node all of its chunks.
constexpr uint64_t kInodeShare = 10;
constexpr int64_t kPreviewCost = 3;  // of one chunk, in a budget where a stat costs 1

uint64_t inodes_to_free(const port::DiskSpace& space, uint64_t chunks) {
  const uint64_t wanted = kInodeReserves * commit::DiskReserve::inodes_of(space);
  const uint64_t missing = wanted - std::min(wanted, space.inodes_available);
  return std::min(missing, chunks - std::min(chunks, space.inodes / kInodeShare));
}

/// Events need `floor` free bytes. The margin above it lets MQTT sessions and dead letters go on, which stop at two
/// reserves. If other files leave little room above the floor, the full margin would cost each chunk as soon as it
/// closes, before a consumer has read it. So chunks keep half of that room. If there is no room even without any
/// chunk, their deletion would not let events in, and none is deleted.
uint64_t blocks_to_free(const commit::DiskReserve& reserve, const port::DiskSpace& space, uint64_t removable) {
  const uint64_t floor = reserve.resumes_at(space);
  const uint64_t margin = reserve.reserve_of(space) + reserve.reserve_of(space) / 4;
  if (space.available >= floor + margin || space.available + removable <= floor) return 0;
  const uint64_t room = space.available + removable - floor;
  const uint64_t wanted = floor + std::min(margin, room / 2);
  return wanted - std::min(wanted, space.available);
}

}  // namespace

Usage excess_at_reserve(const commit::DiskReserve& reserve, const port::DiskSpace& space, const Usage& removable,
                        DataLevel level) {
  Usage out;
  if (level_has(level, ReleaseFeature::retention_for_inodes)) out.chunks = inodes_to_free(space, removable.chunks);
  if (level_has(level, ReleaseFeature::retention_for_space)) out.disk = blocks_to_free(reserve, space, removable.disk);
  PH_ASSERT(out.chunks <= removable.chunks && out.disk <= removable.disk, "only removable chunks are in excess");
  return out;
}

RemovalPreview::RemovalPreview(Usage excess, std::vector<Candidate> candidates)
    : excess_(excess), candidates_(std::move(candidates)) {
  for (size_t i = 0; i < candidates_.size(); ++i) {
    const Holding& holding = candidates_[i].category->holding;
    by_age_.emplace(holding.oldest_ns.value_or(holding.spared.oldest_ns.value_or(0)), i);
  }
}

void RemovalPreview::step(port::Files& files, int64_t budget) {
  for (; budget > 0 && !done(); budget -= kPreviewCost, ++examined_) {
    const size_t index = by_age_.begin()->second;
    by_age_.erase(by_age_.begin());
    (void)take_oldest(files, index);  // retention could not delete in an unreadable directory either
  }
}

/// Counts the next chunk of a candidate, and queues the candidate again if it has a further removable one.
Result<> RemovalPreview::take_oldest(port::Files& files, size_t index) {
  Candidate& candidate = candidates_[index];
  const Category& c = *candidate.category;
  PH_ASSIGN(const auto opened, files.open_directory(c.chunks.path));
  ChunkDirectory directory(*opened, c.chunks.name, c.chunks.context);
  PH_ASSIGN(const auto chunk, c.index.first_from(directory, candidate.next));
  if (!chunk) return {};
  candidate.taken += chunk->usage;
  excess_ -= chunk->usage;
  if (candidate.taken.chunks >= candidate.removable) return {};
  candidate.next = next_name(chunk->name, 0);
  PH_ASSIGN(const auto next, c.index.first_from(directory, candidate.next));
  if (next) by_age_.emplace(next->modified_ns, index);
  return {};
}

ReservePreview RemovalPreview::result() const {
  ReservePreview out;
  out.partial = excess_ != Usage{} && !by_age_.empty();
  for (const Candidate& each : candidates_)
    if (each.taken.chunks > 0) out.categories[each.category->chunks.name] = each.taken;
  return out;
}

}  // namespace ph::chunk
