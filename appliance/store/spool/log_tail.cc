#include "store/spool/log_tail.h"

#include <utility>

#include "base/result.h"

namespace ph::spool {
namespace {

constexpr size_t kRowsReservedMax = 1024;  // an idle log keeps this memory

uint64_t memory_of(const LogTail::Run& run) {
  return run.bytes + run.rows.size() * (sizeof(LogTail::Row) + sizeof(LogTail::Extent));
}

}  // namespace

LogTail::LogTail(uint64_t end, uint64_t events, uint64_t next)
    : open_{.first = next, .events_before = events}, kept_from_(end), written_end_(end) {}

void LogTail::skip_to(uint64_t sequence) {
  PH_ASSERT(open_.rows.empty() && writing_.rows.empty(), "the records of a run have consecutive sequences");
  open_.first = std::max(open_.first, sequence);
}

uint64_t LogTail::append(Slice block, uint64_t events, WallTime accepted_at) {
  open_.bytes += block.size();
  open_.rows.push_back({events, open_.events, accepted_at, std::move(block)});
  open_.events += events;
  return open_.end() - 1;
}

void LogTail::begin_write() {
  PH_ASSERT(writing_.rows.empty(), "one run is written at a time");
  writing_ = std::exchange(open_, {.first = open_.end(), .events_before = open_.events_before + open_.events});
  open_.rows.reserve(std::min(writing_.rows.size(), kRowsReservedMax));
}

void LogTail::written(std::vector<Extent> extents) {
  PH_ASSERT(!extents.empty() && extents.size() == writing_.rows.size(), "each written record has its place");
  writing_.extents = std::move(extents);
  written_end_ = writing_.end();
  written_bytes_ += memory_of(writing_);
  written_.push_back(std::exchange(writing_, {}));
  reveal();
}

void LogTail::drop_open() {
  open_ = {.first = open_.end(), .events_before = open_.events_before};
}

bool LogTail::failed() {
  PH_ASSERT(shown_end_ <= open_.first, "no record is shown after the failure of a group");
  open_.events_before -= writing_.events;
  writing_ = {};
  wanted_end_ = 0;
  if (hidden_end_ <= open_.first) hidden_end_ = 0;  // it would never be written
  const bool loses_shown = shown_end_ > decided_end();
  if (loses_shown) lost_end_ = shown_end_;
  return loses_shown;
}

void LogTail::show(uint64_t limit) {
  wanted_end_ = std::min(next(), limit);
  reveal();
}

void LogTail::reveal() {
  if (hidden_end_ > written_end_ || wanted_end_ <= shown_end()) return;
  shown_end_ = wanted_end_;
  watchers_.run();
}

std::optional<Record> LogTail::record_at(uint64_t position, uint64_t end) const {
  PH_ASSERT(has(position), "older records are read from files");
  const Run* run = position < writing_.end() && !writing_.rows.empty() ? &writing_ : &open_;
  if (position < written_end_) run = &*std::ranges::upper_bound(written_, position, {}, &Run::end);
  const uint64_t sequence = std::max(position, run->first);
  if (sequence >= std::min(end, run->end())) return std::nullopt;
  const Row& row = run->rows[sequence - run->first];
  const Extent extent = run->extents.empty() ? Extent() : run->extents[sequence - run->first];
  return Record{.first = position,
                .sequence = sequence,
                .events = row.events,
                .events_before = run->events_before + row.events_before,
                .accepted_at = row.accepted_at,
                .block = row.block,
                .bytes = extent.bytes,
                .end_byte = extent.end_byte,
                .unwritten = run->extents.empty()};
}

void LogTail::free_below(uint64_t position) {
  while (!written_.empty() && (written_.front().end() <= position || written_bytes_ > kWrittenBytesMax)) {
    kept_from_ = written_.front().end();
    written_bytes_ -= memory_of(written_.front());
    written_.pop_front();
  }
}

}  // namespace ph::spool
