#include "core/http_output/distinct_times.h"

#include <algorithm>
#include <bit>
#include <functional>
#include <utility>

#include "base/hash.h"
#include "codec/event/time_stride.h"

namespace ph::post {
namespace {

using event::kShiftsOfMillisecond;
constexpr uint32_t kShiftsOfSecond = 999'999'937;  // a prime, too
/// A record with a time has at least so many positions. The division lets 16 MB pass before a shift repeats.
constexpr uint64_t kPositionsPerShift = 16;
constexpr size_t kRememberedMin = 8192;
constexpr int kClaimsMax = 16;

template <class Visit>
void for_each_timed(Batch& batch, const Visit& visit) {
  for (Entry& entry : batch.entries)
    if (entry.block.table)
      for_each_outgoing({&entry, 0, entry.text.size(), entry.block.events}, 0, [&](const Outgoing& one) {
        if (one.has_own_time && one.time_ns < INT64_MAX - kMillisecondNs) visit(entry, one);
      });
}

}  // namespace

uint32_t shift_of(const Outgoing& one) {
  const event::Block& block = one.block();
  const uint64_t begin = event::first_shift(block.id.origin, block.id.stream);
  if (!one.has_own_time) return static_cast<uint32_t>(1 + (begin + one.position()) % kShiftsOfSecond);
  const bool wide = block.table->position(one.row + 1) - block.table->position(one.row) >= kPositionsPerShift;
  return static_cast<uint32_t>(1 + (begin + (wide ? one.position() / kPositionsPerShift : one.position())) %
                                       kShiftsOfMillisecond);
}

void DistinctTimes::Hashes::reset(size_t count) {
  slots_.assign(std::bit_ceil(2 * count), 0);
  size_ = 0;
}

size_t DistinctTimes::Hashes::slot_of(uint64_t hash) const {
  const size_t mask = slots_.size() - 1;
  size_t slot = hash >> 1 & mask;
  while (slots_[slot] != 0 && slots_[slot] != (hash | 1)) slot = (slot + 1) & mask;
  return slot;
}

bool DistinctTimes::Hashes::insert(uint64_t hash) {
  if (!has_room(1)) {
    const std::vector<uint64_t> before = std::exchange(slots_, {});
    reset(size_ + 1);
    for (const uint64_t each : before)
      if (each != 0) insert(each);
  }
  const bool fresh = std::exchange(slots_[slot_of(hash)], hash | 1) == 0;
  size_ += fresh;
  return fresh;
}

bool DistinctTimes::claim(const Outgoing& one, uint32_t shift) {
  const std::hash<ByteView> hash;
  const uint64_t key =
      hash(one.line()) ^ mix_bits(hash(one.block().category) + static_cast<uint64_t>(one.time_ns) + shift);
  return recent_.insert(key) && !older_.contains(key);
}

void DistinctTimes::assign(Batch& batch) {
  size_t events = 0;
  for (const Entry& entry : batch.entries) events += entry.block.table ? entry.block.events : 0;
  if (!recent_.has_room(events)) {
    std::swap(recent_, older_);
    recent_.reset(std::max(events, kRememberedMin));
  }
  repeated_times_.reset(0);
  const auto coarse = [](const Outgoing& one) { return one.time_ns % kMillisecondNs == 0; };
  const auto time_hash = [](const Outgoing& one) { return mix_bits(static_cast<uint64_t>(one.time_ns)); };
  bool shifts = false;
  for_each_timed(batch, [&](const Entry&, const Outgoing& one) {
    shifts |= coarse(one) || (!claim(one, 0) && repeated_times_.insert(time_hash(one)));
  });
  if (!shifts) return;
  for_each_timed(batch, [&](Entry& entry, const Outgoing& one) {
    if (!coarse(one) && !repeated_times_.contains(time_hash(one))) return;
    uint32_t shift = shift_of(one);
    // The lines of two files can meet by chance.
    for (int claims = 1; claims < kClaimsMax && !claim(one, shift); ++claims)
      shift = static_cast<uint32_t>(1 + mix_bits(mix_bits(one.position()) + shift) % kShiftsOfMillisecond);
    entry.shifts.resize(entry.block.events);
    entry.shifts[one.row] = shift;
  });
}

}  // namespace ph::post
