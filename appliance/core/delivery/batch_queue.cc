#include "core/delivery/batch_queue.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

namespace ph::post {
namespace {

/// Orders the entries in the same way in each run, since requests and times depend on the order.
void sort_entries(Batch& batch) {
  if (batch.parts.size() == 1) return;
  std::ranges::stable_sort(batch.entries, {}, [](const Entry& e) { return std::pair(e.rank, e.first); });
}

/// The time that a restored batch has recorded for a position, and the position at which the next time begins.
struct RecordedTime {
  std::optional<WallTime> at;
  uint64_t until = UINT64_MAX;
};

RecordedTime recorded_time(const Part& part, uint64_t position) {
  const auto next = std::ranges::upper_bound(part.times, position, {}, &LineTime::first);
  RecordedTime time;
  if (next != part.times.begin()) time.at = next[-1].at;
  if (next != part.times.end()) time.until = next->first;
  return time;
}

/// Frees the events of finished parts. Their entries stay, because the requests of other parts point into the vector.
void release_finished(Batch& batch) {
  if (std::ranges::all_of(batch.parts, [](const auto& part) { return part.second.open == 0; })) {
    batch.entries = std::vector<Entry>();
    batch.bytes = 0;
  }
  for (const auto& [stream, part] : batch.parts) {
    if (part.open > 0) continue;
    for (Entry& entry : std::ranges::equal_range(batch.entries, part.rank, {}, &Entry::rank)) {
      if (entry.encoded.empty()) break;
      batch.bytes -= entry.encoded.size();
      entry = {.stream = stream, .rank = part.rank};
    }
  }
}

}  // namespace

void BatchQueue::restore(Batch batch, Instant now) {
  refilled_at_ = now;
  ++incomplete_;
  batches_.push_back(std::make_unique<Batch>(std::move(batch)));
}

bool BatchQueue::full() const {
  return open_ && (std::max(open_->bytes, open_request_bytes_) >= bytes_max_ || open_->entries.size() >= entries_max_);
}

bool BatchQueue::has_room() const {
  if (unsettled() >= kUnsettledMax || full()) return false;
  return std::ranges::none_of(batches_, [](const auto& b) { return !b->taken && b->complete(); });
}

void BatchQueue::extend_refill(Instant now) {
  if (unsettled() < kUnsettledMax || batches_.front()->taken) refilled_at_ = now;
}

/// Returns the restored batch to which the front of the entry belongs.
Batch* BatchQueue::filling(const Entry& entry) const {
  if (incomplete_ == 0) return nullptr;
  for (const auto& batch : batches_) {
    const auto part = batch->parts.find(entry.stream);
    if (batch->taken || part == batch->parts.end()) continue;
    if (part->second.filled <= entry.first && entry.first < part->second.last) return batch.get();
  }
  return nullptr;
}

void BatchQueue::add(Entry entry, Instant now, size_t request_bytes) {
  while (Batch* restored = filling(entry)) {
    refilled_at_ = now;
    Part& part = restored->parts[entry.stream];
    const RecordedTime time = recorded_time(part, entry.first);
    const auto put_as_before = [&](Entry front) {
      front.block.accepted_at = time.at.value_or(front.block.accepted_at);
      put(*restored, std::move(front));
    };
    auto halves = time.until < std::min(entry.last, part.last) ? cut(entry, time.until) : std::nullopt;
    if (!halves && entry.last <= part.last) return put_as_before(std::move(entry));
    if (!halves) halves = cut(entry, part.last);
    if (!halves) {  // the lines end elsewhere than before: they are new events
      end_stream(entry.stream);
      break;
    }
    put_as_before(std::move(halves->first));
    entry = std::move(halves->second);
  }
  if (open_ && open_->bytes > 0 &&
      std::max(open_->bytes + entry.encoded.size(), open_request_bytes_ + request_bytes) > bytes_max_)
    close_open();
  if (!open_) {
    open_ = std::make_unique<Batch>();
    open_->id = random_.node_id().hex();
    opened_at_ = now;
    open_request_bytes_ = 0;
  }
  open_request_bytes_ += request_bytes;
  open_->parts.try_emplace(entry.stream, Part{.first = entry.first, .rank = open_->parts.size()});
  open_->parts[entry.stream].last = entry.last;
  if (const auto end = given_up_.find(entry.stream); end != given_up_.end() && !entry.block.gap) {
    const auto halves = entry.first < end->second && end->second < entry.last ? cut(entry, end->second) : std::nullopt;
    if (entry.first < end->second)
      open_->repeated += (halves ? halves->first : entry).block.events;
    else
      given_up_.erase(end);
  }
  put(*open_, std::move(entry));
}

void BatchQueue::put(Batch& batch, Entry entry) {
  Part& part = batch.parts[entry.stream];
  part.filled = entry.last;
  if (entry.block.gap) return;
  if (!batch.restored) batch.at = std::max(batch.at, entry.block.accepted_at);
  part.open = part.events += entry.block.events;
  batch.bytes += entry.encoded.size();
  entry.rank = part.rank;
  batch.entries.push_back(std::move(entry));
}

/// Events of the stream that still come go to new batches, which are behind all restored ones. Therefore no restored
/// batch may get later events of the stream: its settlement would pass the earlier ones.
void BatchQueue::end_stream(StreamId stream) {
  if (incomplete_ == 0) return;
  for (const auto& batch : batches_)
    if (const auto part = batch->parts.find(stream); !batch->taken && part != batch->parts.end()) {
      if (part->second.filled < part->second.last) given_up_[stream] = part->second.last;
      part->second.last = part->second.filled;
    }
}

/// Completes a restored batch, perhaps without the events that did not come.
void BatchQueue::complete_restored(Batch& batch) {
  for (const auto& [stream, part] : batch.parts)
    if (part.filled < part.last) end_stream(stream);
  std::erase_if(batch.parts, [](const auto& part) { return part.second.first == part.second.last; });
  sort_entries(batch);
  --incomplete_;
}

/// A machine resumes from a snapshot of its memory, and fills its open batch with other events than the first time.
/// With only the random id, a server that obeys Idempotency-Key would discard them. So the id ends with a hash of the
/// events.
void BatchQueue::close_open() {
  sort_entries(*open_);
  uint32_t content = 0;
  for (const Entry& entry : open_->entries) content = crc32c(entry.encoded.view(), content);
  const std::string digits = fmt::format("{:08x}", content);
  open_->id.replace(open_->id.size() - digits.size(), digits.size(), digits);
  batches_.push_back(std::move(open_));
}

Batch* BatchQueue::take(Instant now) {
  if (open_ && (full() || now >= opened_at_ + delay_) &&
      std::ranges::all_of(batches_, [](const auto& b) { return b->taken || !b->complete(); }))
    close_open();
  for (const auto& batch : batches_) {
    if (batch->taken) continue;
    if (!batch->complete() && now < refilled_at_ + kRefillMax) continue;
    if (batch->restored) complete_restored(*batch);
    batch->taken = true;
    return batch.get();
  }
  return nullptr;
}

Instant BatchQueue::due() const {
  Instant due = open_ ? opened_at_ + delay_ : Instant::max();
  if (incomplete_ > 0) due = std::min(due, refilled_at_ + kRefillMax);
  return due;
}

BatchQueue::Settled BatchQueue::settle() {
  Settled out;
  std::set<StreamId> waiting;
  for (const auto& batch : batches_) {
    if (batch->taken) release_finished(*batch);
    std::erase_if(batch->parts, [&](const auto& part) {
      if (!batch->taken || part.second.open > 0) waiting.insert(part.first);
      if (waiting.contains(part.first)) return false;
      out.parts.emplace_back(part);
      return true;
    });
    if (batch->parts.empty() && batch->number != 0) out.batches.push_back(batch->number);
  }
  std::erase_if(batches_, [](const auto& batch) { return batch->parts.empty(); });
  return out;
}

uint64_t BatchQueue::events() const {
  uint64_t sum = 0;
  const auto add = [&sum](const Batch& batch) {
    for (const auto& [stream, part] : batch.parts) sum += part.open;
  };
  for (const auto& batch : batches_) add(*batch);
  if (open_) add(*open_);
  return sum;
}

uint64_t BatchQueue::bytes() const {
  uint64_t sum = open_ ? open_->bytes : 0;
  for (const auto& batch : batches_) sum += batch->bytes;
  return sum;
}

}  // namespace ph::post
