#include "store/spool/backlog_limits.h"
#include "store/tally/books.h"
#include "store/tally/spool_counts.h"

#include <algorithm>

namespace ph::spool {
namespace {

constexpr Duration kAskFor = 5s;

}  // namespace

BacklogLimits::BacklogLimits(const LogSourceOptions& options, SegmentLog& log, port::Loop& loop, LogQueue& queue,
                             std::function<void()> due)
    : options_(options),
      log_(log),
      loop_(loop),
      queue_(queue),
      due_(std::move(due)),
      ages_(options.keep.value_or(Duration::max())),
      ages_timer_(loop.make_timer()),
      asking_(loop.make_timer()),
      known_end_(log.durable_end()),
      known_end_byte_(log.end_byte()) {}

Write BacklogLimits::begin(bool in_flight) {
  if (!in_flight) return apply();
  asking_->start(kAskFor, [this] { due_(); });
  return Write::none;
}

Write BacklogLimits::apply() {
  const bool asking = asking_->pending();
  Write write = Write::none;
  if (options_.keep && !asking) write = drop_expired();
  if (options_.overflow == Overflow::drop_oldest && !asking) write = std::max(write, drop_oldest(options_.bytes_max));
  if (options_.overflow == Overflow::drop_newest) write = std::max(write, drop_newest());
  known_end_ = log_.durable_end();
  known_end_byte_ = log_.end_byte();
  return write;
}

Write BacklogLimits::drop_oldest(uint64_t bytes_max) {
  if (queue_.waiting_bytes_at_most() <= bytes_max) return Write::none;
  return drop_while(
      [&](const Record& r, uint64_t dropped) { return log_.end_byte() - (r.end_byte - r.bytes) - dropped > bytes_max; },
      &CursorEntry::dropped_full);
}

/// Drops the oldest records that are not in flight while `surplus` returns true. Its second argument is the number of
/// bytes dropped before after the record.
Write BacklogLimits::drop_while(const Surplus& surplus, uint64_t CursorEntry::* reason) {
  Write write = Write::none;
  for (uint64_t position = queue_.handed_out();;) {
    const Record* r = queue_.waiting(position);
    if (!r || !surplus(*r, queue_.dropped_bytes_from(position))) return write;
    position = r->sequence + 1;
    const auto policy = reason == &CursorEntry::dropped_full ? tally::Count::spool_full : tally::Count::too_old;
    if (options_.book) tally::count_dropped(*options_.book, r->block.view(), policy);
    write = std::max(write, drop({r->first, position, r->events, r->end_byte, r->bytes}, reason));
  }
}

/// Drops the part of the last group that exceeds the limit.
Write BacklogLimits::drop_newest() {
  const uint64_t end = log_.durable_end(), end_byte = log_.end_byte(), from = std::max(known_end_, queue_.handed_out());
  const uint64_t room =
      options_.bytes_max - std::min(options_.bytes_max, options_.parked_sum(&port::TargetCounters::queued_bytes));
  if (from >= end || queue_.waiting_bytes_at_most() <= room) return Write::none;
  uint64_t oldest = queue_.handed_out();
  const Record* first = queue_.waiting(oldest);
  if (!first) return Write::none;
  uint64_t waiting = end_byte - (first->end_byte - first->bytes) - queue_.dropped_bytes_from(oldest);
  if (waiting <= room) return Write::none;
  // Earlier events stay even if they exceed the limit, which may have been reduced.
  const uint64_t group_byte = std::max(known_end_byte_, first->end_byte - first->bytes);
  waiting -= std::min(waiting, end_byte - group_byte);
  auto cursor = log_.read_from(from);
  // The drop begins at the end of the last kept record, because headers of a segment or batch may lie between the two.
  for (uint64_t kept_end = group_byte;;) {
    auto r = cursor->next();
    if (!r || !*r) return Write::none;  // unreadable records stay; they exceed the limit by one group
    if (waiting + (*r)->end_byte - group_byte > room) {
      const Drop rest{(*r)->first, end, log_.durable_events() - (*r)->events_before, end_byte, end_byte - kept_end};
      for (; options_.book && r && *r; r = cursor->next())
        tally::count_dropped(*options_.book, (*r)->block.view(), tally::Count::spool_full);
      return drop(rest, &CursorEntry::dropped_full);
    }
    kept_end = (*r)->end_byte;
  }
}

/// Drops the events that waited longer than `keep`.
Write BacklogLimits::drop_expired() {
  const Instant now = loop_.now();
  const uint64_t end = log_.durable_end();
  Write write = Write::none;
  const uint64_t kept_from = options_.keeps_spares() ? log_.first_sequence() : queue_.settled();
  if (std::max(kept_from, expired_below_) < end && ages_.note(end, now)) write = Write::later;
  if (const auto below = ages_.expired(now)) {
    write = Write::later;  // its marks are gone
    expired_below_ = *below;
  }
  if (queue_.handed_out() < expired_below_)
    write = std::max(write, drop_while([this](const Record& r, uint64_t) { return r.sequence < expired_below_; },
                                       &CursorEntry::dropped_keep));
  if (const auto due = ages_.due(end)) ages_timer_->start(std::max<Duration>(*due - now, 1ms), [this] { due_(); });
  return write;
}

void BacklogLimits::inherit_age(uint64_t end, const BacklogLimits& from, uint64_t sequence) {
  if (!options_.keep) return;
  const Instant now = loop_.now();
  ages_.inherit(end, sequence < from.expired_below_ ? now - *options_.keep : from.ages_.arrived(sequence, now));
}

/// The disk space of a dropped range becomes free when the range is written.
Write BacklogLimits::drop(const Drop& range, uint64_t CursorEntry::* reason) {
  queue_.drop(range, reason);
  unwritten_bytes_ += range.bytes;
  return unwritten_bytes_ >= options_.bytes_max / 8 ? Write::now : Write::later;
}

}  // namespace ph::spool
