#include "store/chunk/retention.h"

#include <algorithm>

#include "base/log.h"
#include "store/chunk/section.h"

namespace ph::chunk {
namespace {

int64_t nanoseconds(WallTime t) {
  return std::chrono::duration_cast<std::chrono::nanoseconds>(t.time_since_epoch()).count();
}

}  // namespace

void AgeClock::tick(Instant now, WallTime wall) {
  const int64_t wall_ns = nanoseconds(wall);
  if (last_) {
    const int64_t expected = wall_ns_ + std::chrono::duration_cast<std::chrono::nanoseconds>(now - *last_).count();
    if (wall_ns - expected > std::chrono::duration_cast<std::chrono::nanoseconds>(kJump).count()) {
      jumped_ns_ += wall_ns - expected;
      before_jump_ns_ = std::max(before_jump_ns_, expected);
    }
  }
  last_ = now;
  wall_ns_ = wall_ns;
}

std::chrono::nanoseconds AgeClock::age_of(int64_t modified_ns) const {
  return std::chrono::nanoseconds(wall_ns_ - modified_ns - (modified_ns <= before_jump_ns_ ? jumped_ns_ : 0));
}

Result<Holding> Retention::look(const AgeClock& clock, int64_t& budget) {
  Holding found;
  PH_ASSIGN(found.complete, index_.update(directory_, first_open(), budget, rule_.recounted));
  PH_ASSIGN(const uint64_t open_bytes, measure_open());
  while (found.complete) {
    PH_ASSIGN(const auto next, removable(open_bytes));
    if (!next) {
      PH_TRY(find_first_spared(found.spared, clock));
      if (found.spared.oldest_ns) found.spared.usage = index_.total();
      break;
    }
    const bool old = too_old(*next, clock);
    if (!old && !too_much()) {
      PH_ASSIGN(const Usage for_consumers, kept(open_bytes));
      if (!rule_.needed_max) found.spared.usage = for_consumers;
      found.removable = index_.total();
      found.removable -= for_consumers;
      found.oldest_ns = next->modified_ns;
      break;
    }
    PH_ASSIGN(const bool removed, remove(*next, old ? deleted_.expired : deleted_.over_max));
    if (!removed) break;
    budget -= kUnlinkCost;
    found.complete = budget > 0;
  }
  found.bytes = index_.total().bytes + open_bytes;
  found.chunks = index_.total().chunks;
  return found;
}

Result<Usage> Retention::remove_oldest(Holding& holding, const AgeClock& clock) {
  holding.oldest_ns.reset();
  PH_ASSIGN(const uint64_t open_bytes, rule_.needed ? measure_open() : Result<uint64_t>(0));
  PH_ASSIGN(const auto chunk, removable(open_bytes));
  if (!chunk) return Usage{};
  PH_ASSIGN(const bool removed, remove(*chunk, deleted_.over_max));
  if (!removed) return Usage{};
  holding.removable -= chunk->usage;
  if (const auto next = removable(open_bytes).value_or(std::nullopt)) holding.oldest_ns = next->modified_ns;
  if (!holding.oldest_ns) (void)find_first_spared(holding.spared, clock);  // the next scan repeats it
  return chunk->usage;
}

Result<Usage> Retention::remove_spared(Holding& holding, const AgeClock& clock) {
  holding.spared.oldest_ns.reset();
  PH_ASSIGN(const uint64_t open_bytes, measure_open());
  PH_ASSIGN(const auto chunk, oldest_closed());
  if (!chunk || rule_.needed_max || index_.total().bytes + open_bytes <= rule_.needed_min) return Usage{};
  PH_ASSIGN(const bool removed, remove(*chunk, too_old(*chunk, clock) ? deleted_.expired : deleted_.over_max));
  if (!removed) return Usage{};
  holding.spared.usage -= chunk->usage;
  (void)find_first_spared(holding.spared, clock);  // the next scan repeats it
  return chunk->usage;
}

/// Describes the oldest chunk in `spared`. Call it only if that chunk is not removable.
Result<> Retention::find_first_spared(Spared& spared, const AgeClock& clock) {
  if (!rule_.needed || rule_.needed_max) return {};
  PH_ASSIGN(const auto chunk, oldest_closed());
  if (!chunk) return {};
  spared.oldest_ns = chunk->modified_ns;
  spared.overdue = too_old(*chunk, clock) || too_much();
  return {};
}

bool Retention::too_old(const ChunkFile& chunk, const AgeClock& clock) const {
  return rule_.keep && clock.age_of(chunk.modified_ns) > *rule_.keep;
}

/// Everything below the link's target is complete and never written to again. The link is unknown before the recovery.
ChunkName Retention::first_open() const {
  return category_.recovered && category_.linked ? category_.linked : category_.stored.last.name;
}

Result<uint64_t> Retention::measure_open() {
  uint64_t bytes = 0;
  for (ChunkName name = first_open(); name; name = next_name(name, 0)) {
    PH_ASSIGN(const auto found, directory_.find(name));
    bytes += found ? found->usage.bytes : 0;
    if (!found || name >= category_.stored.last.name) break;
  }
  return bytes;
}

Result<std::optional<ChunkFile>> Retention::oldest_closed() {
  PH_ASSIGN(auto chunk, index_.oldest(directory_));
  if (!chunk || !category_.recovered || chunk->name >= category_.linked) return std::nullopt;
  return chunk;
}

/// Returns the oldest chunk, if it is closed and no consumer keeps it.
Result<std::optional<ChunkFile>> Retention::removable(uint64_t open_bytes) {
  PH_ASSIGN(auto chunk, oldest_closed());
  const bool within_limit = index_.total().bytes + open_bytes <= rule_.needed_max.value_or(UINT64_MAX);
  if (chunk && rule_.needed && within_limit && end_of(*chunk) > *rule_.needed) return std::nullopt;
  return chunk;
}

/// Returns the closed chunks that stay for a consumer. Beyond its limit they are estimated from the average chunk.
Result<Usage> Retention::kept(uint64_t open_bytes) {
  if (!rule_.needed) return Usage{};
  PH_ASSIGN(const auto first, directory_.find(rule_.needed->chunk));
  const bool confirmed = first && end_of(*first) <= *rule_.needed;
  PH_ASSIGN(const Usage needed, index_.from(directory_, confirmed ? next_name(first->name, 0) : rule_.needed->chunk));
  if (!rule_.needed_max) return needed;
  const uint64_t max = *rule_.needed_max - std::min(*rule_.needed_max, open_bytes);
  if (needed.bytes <= max || needed.chunks == 0) return needed;
  const uint64_t chunks = max / std::max<uint64_t>(needed.bytes / needed.chunks, 1);
  return Usage{chunks, max, chunks * (needed.disk / needed.chunks)};
}

/// A chunk whose end cannot be read counts as unconfirmed until its consumers are in the next one.
Position Retention::end_of(const ChunkFile& chunk) const {
  const auto end = end_offset(directory_.files(), chunk.file, chunk.size);
  if (end) return {chunk.name, *end};
  return {chunk.name, std::max(chunk.size, rule_.needed->chunk == chunk.name ? rule_.needed->offset + 1 : 0)};
}

Result<bool> Retention::remove(const ChunkFile& chunk, Removed& counter) {
  const Position end = rule_.needed ? end_of(chunk) : Position{chunk.name, chunk.size};
  const Result<> gone = directory_.remove(chunk);
  if (!gone && gone.error().code != port::file_errors::not_found)
    log_warn("chunk_not_removed", {{"category", category_.name}, {"error", gone.error().to_string()}});
  if (!gone) return false;
  counter.add(chunk.size);
  deleted_.ends.push_back(end);
  PH_TRY(index_.remove_oldest(directory_, chunk));
  return true;
}

}  // namespace ph::chunk
