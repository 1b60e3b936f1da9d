#include "store/spool/log_queue.h"

#include <algorithm>

#include "base/hash.h"
#include "base/log.h"
#include "base/release_rule.h"
#include "codec/event/block.h"
#include "codec/event/passed_over.h"
#include "store/spool/reserved_sequences.h"
#include "store/spool/sent_records.h"
#include "store/tally/books.h"

namespace ph::spool {

LogQueue::LogQueue(const LogSourceOptions& options, SegmentLog& log, port::Loop& loop, std::function<void()> wake)
    : options_(options), log_(log), loop_(loop), reader_(log, loop, wake), late_(log, loop, wake) {}

Result<> LogQueue::begin(std::optional<CursorEntry> stored) {
  if (stored)
    entry_ = std::move(*stored);
  else
    PH_TRY(begin_at_oldest());
  if (entry_.settled > log_.durable_end()) {  // both are in one store: only if the log's own entry was damaged
    log_error("spool_cursor_ahead", {{"route", options_.route}, {"target", options_.target}});
    entry_.began += log_.durable_events() - entry_.events;  // keeps the number of delivered events
    entry_.settled = log_.durable_end();
    entry_.events = log_.durable_events();
  }
  // Computes the bytes of each drop that are still on disk, in the same way as the size of the queue.
  settled_byte_ = log_.end_byte() - log_.bytes_from(entry_.settled);
  for (Drop& d : entry_.drops) {
    d.staged = d.durable = d.earlier = true;
    d.end_byte = log_.end_byte() - log_.bytes_from(d.last);
    d.bytes = log_.bytes_from(d.first) - log_.bytes_from(d.last);
  }
  drops_.load(std::exchange(entry_.drops, {}));
  late_.load(std::exchange(entry_.late, {}));
  rewind();
  return {};
}

Result<> LogQueue::begin_at_oldest() {
  entry_.settled = log_.first_sequence();
  entry_.events = log_.durable_events();
  auto oldest = log_.read_from(entry_.settled);
  PH_ASSIGN(auto record, oldest->next());
  if (record) entry_.events = record->events_before;
  entry_.began = entry_.events;
  return {};
}

CursorEntry LogQueue::entry() const {
  CursorEntry entry = entry_;
  entry.drops = drops_.ranges();
  entry.late = late_.ranges();
  return entry;
}

CursorEntry LogQueue::stage() {
  // A gap that waits to be sent must not change with each write.
  if (!drop_wanted_) drops_.join(handed_out_);
  drops_.stage();
  return entry();
}

bool LogQueue::written(const CursorEntry& entry) {
  drops_.durable(entry.drops);
  const Drop* next = drops_.at(handed_out_);
  return next && next->durable;
}

// --- handing out

void LogQueue::rewind(uint64_t from) {
  while (!out_.empty() && out_.back().last > from) out_.pop_back();
  drop_wanted_ = false;
  handed_out_ = out_.empty() ? entry_.settled : out_.back().last;
  handed_events_ = out_.empty() ? entry_.events : out_.back().events_after;
  reader_.reset();
}

const Record* LogQueue::peek(uint64_t position, SegmentLog::Reach reach) const {
  const Record* r =
      reader_.peek(position, position == handed_out_ ? std::optional(handed_events_) : std::nullopt, reach);
  if (r && position == entry_.settled && !r->damaged && !r->unwritten) settled_byte_ = r->end_byte - r->bytes;
  return r;
}

LogQueue::Pulled LogQueue::next(StreamId stream, size_t bytes_max, bool local) {
  // In turns: neither live events nor late ones wait for the others to end.
  late_turn_ = !late_turn_;
  Pulled out;
  if (late_turn_) out.batch = late_.next(bytes_max, entry_.settled);
  if (!out.batch) out = next_in_order(stream, bytes_max, local);
  if (!out.batch && !late_turn_) out.batch = late_.next(bytes_max, entry_.settled);
  return out;
}

LogQueue::Pulled LogQueue::next_in_order(StreamId stream, size_t bytes_max, bool local) {
  Pulled out;
  port::Batch batch;
  batch.stream = stream;
  batch.first = handed_out_;
  std::string packed;
  size_t last_size = 0;  // of the latest record
  while (packed.size() < std::max<size_t>(bytes_max, 1)) {
    const WallTime before = out_.empty() ? WallTime{} : out_.back().accepted_at;
    if (const Drop* d = drops_.at(handed_out_)) {
      if (!d->durable) {  // otherwise a crash would restore events that the receiver has marked as lost
        drop_wanted_ = true;
        out.write = Write::now;
        break;
      }
      drop_wanted_ = false;
      hand_out_gap("dropped",
                   {d->last, handed_events_ + d->events, d->events, d->end_byte, before, Disposition::dropped}, packed);
      continue;
    }
    if (const LateRange* r = late_.at(handed_out_)) {
      if (!local && !late_.stored(*r)) {
        out.write = Write::now;
        break;
      }
      // A receiver acknowledges such a gap and counts nothing.
      const uint64_t end_byte = log_.end_byte() - log_.bytes_from(r->last);
      hand_out_gap(event::kPassedOver,
                   {r->last, r->events_after, r->events(), end_byte, r->accepted_at, Disposition::late}, packed);
      continue;
    }
    const Record* record =
        peek(handed_out_, options_.reads_shown ? SegmentLog::Reach::shown : SegmentLog::Reach::written);
    if (!record && pass_unreadable()) {
      out.write = Write::later;
      continue;
    }
    if (!record || (!packed.empty() && packed.size() + record->block.size() > bytes_max)) break;
    // A receiver can have a part of a filler. The sender cannot cut there, and would repeat the rest of the batch.
    const bool alone = is_filler(*record);
    if (alone && !packed.empty()) break;
    hand_out(*record, packed, batch.events);
    last_size = record->block.size();
    reader_.release();
    if (alone) break;
  }
  if (packed.empty()) return out;
  batch.last = handed_out_;
  if (const Out& last = out_.back(); options_.link && last.disposition == Disposition::deliver)
    batch.fingerprint =
        fingerprint_of(ByteView(packed).substr(packed.size() - last_size), last.events_after - last.events, last.chain);
  batch.packed = Slice(std::move(packed));
  out.batch = std::move(batch);
  return out;
}

void LogQueue::hand_out(const Record& r, std::string& packed, uint64_t& events) {
  pack(packed, r.sequence + 1 - handed_out_, r.block.view());
  if (!r.damaged) events += r.events;
  handed_out_ = r.sequence + 1;
  handed_events_ = r.events_before + r.events;
  const uint32_t chain = options_.chains() ? chain_after(out_.empty() ? entry_.chain : out_.back().chain, r) : 0;
  out_.push_back({handed_out_, handed_events_, r.events, r.unwritten ? log_.end_byte() : r.end_byte, r.accepted_at,
                  disposition_of(r), 0, 0, chain, r.unwritten});
  if (options_.book && disposition_of(r) == Disposition::released) options_.book->source.exact = false;
  if (r.events > 0) return;
  if (const auto header = event::decode_header(r.block.view()); header && !header->category.empty())
    out_.back().marker = fnv1a(header->category);
}

void LogQueue::follow_log(StreamId stream) {
  const LogTail& tail = log_.tail();
  const uint64_t end = log_.durable_end();
  auto out = std::ranges::partition_point(out_, [](const Out& o) { return !o.unwritten; });
  for (; out != out_.end() && out->last <= end; ++out) {
    const std::optional<Record> record = tail.record_at(out->last - 1, end);
    PH_ASSERT(record, "the tail keeps a run until the log's watchers have seen it");
    out->end_byte = record->end_byte;
    out->unwritten = false;
  }
  if (out == out_.end() || out->last > tail.decided_end()) return;
  // The target keeps its positions, so that it need not take anything back. The cursor passes them with the filler.
  const uint32_t chain = out == out_.begin() ? entry_.chain : std::prev(out)->chain;
  for (; out != out_.end(); ++out)
    *out = {out->last, log_.durable_events(), 0, log_.end_byte(), out->accepted_at, Disposition::deliver, 0, 0, chain};
  handed_events_ = log_.durable_events();
  reader_.reset();
  counts_.rewind(stream, end);
}

/// Hands out a gap block for the positions up to `out.last`.
void LogQueue::hand_out_gap(std::string_view reason, const Out& out, std::string& packed) {
  event::Block block;
  block.gap = true;
  block.topic = reason;
  block.id = {NodeId{}, StreamId{log_.epoch()}, handed_out_, out.last};
  block.events = out.events;
  block.accepted_at = out.accepted_at;
  pack(packed, out.last - handed_out_, event::encode(block));
  handed_out_ = out.last;
  handed_events_ = out.events_after;
  const uint32_t chain = out_.empty() ? entry_.chain : out_.back().chain;
  out_.emplace_back(out).chain = chain;
}

/// If the record that next() needs could not be read for a long time, it and all up to the next segment that can be
/// read become a late range. Returns true if there is a new one.
bool LogQueue::pass_unreadable() {
  if (late_.full()) return false;
  const auto later = reader_.pass_unreadable(handed_out_);
  if (!later) return false;
  LateRange r;
  r.stream = loop_.random().stream_id();
  r.first = r.settled = r.far = handed_out_;
  r.last = later->sequence;
  r.events_before = handed_events_;
  r.events_after = std::max(later->events_before, handed_events_);
  r.accepted_at = out_.empty() ? loop_.wall_now() : out_.back().accepted_at;
  late_.add(r);
  log_error("spool_passed_unreadable", {{"route", options_.route},
                                        {"target", options_.target},
                                        {"first", r.first},
                                        {"last", r.last},
                                        {"events", r.events()}});
  return true;
}

// --- moving on

void LogQueue::advance(uint64_t settled) {
  PH_ASSERT(settled <= log_.durable_end(), "no cursor is stored beyond the written end");
  while (!out_.empty() && out_.front().last <= settled) {
    const Out& o = out_.front();
    entry_.settled = o.last;
    entry_.events = o.events_after;
    entry_.chain = o.chain;
    settled_byte_ = o.end_byte;
    count_passed(o.disposition, o.events);
    if (o.disposition == Disposition::deliver) count_passed(Disposition::rejected, o.rejected);
    out_.pop_front();
  }
  drops_.settled(entry_.settled);
}

void LogQueue::advance_late(StreamId stream, uint64_t settled) {
  late_.advance(stream, settled,
                [this](Disposition disposition, uint64_t events) { count_passed(disposition, events); });
}

void LogQueue::count_passed(Disposition disposition, uint64_t events) {
  if (disposition == Disposition::rejected) entry_.dead_lettered += events;
  if (disposition == Disposition::damaged) entry_.dropped_damaged += events;
  if (disposition == Disposition::expired) entry_.dropped_expired += events;
  if (disposition == Disposition::damaged || disposition == Disposition::expired ||
      disposition == Disposition::released)
    entry_.dropped += events;
}

void LogQueue::check_emptied() {
  if (settled() == log_.durable_end() && log_.pending_bytes() == 0 && late_.events(UINT64_MAX) == 0 &&
      options_.parked_sum(&port::TargetCounters::queued) == 0)
    counts_.emptied();
}

void LogQueue::take_outcomes(LogQueue& from) {
  for (const auto counter : {&CursorEntry::dropped, &CursorEntry::dropped_damaged, &CursorEntry::dropped_expired,
                             &CursorEntry::dropped_full, &CursorEntry::dropped_keep, &CursorEntry::dead_lettered})
    entry_.*counter += std::exchange(from.entry_.*counter, 0);
}

std::vector<std::pair<uint64_t, uint64_t>> LogQueue::markers(uint64_t end) const {
  std::vector<std::pair<uint64_t, uint64_t>> found;
  for (auto it = out_.begin(); it != out_.end() && it->last <= end; ++it)
    if (it->marker != 0) found.emplace_back(it->last - 1, it->marker);
  return found;
}

uint64_t LogQueue::first_kept(uint64_t from) const {
  const Delivery delivery{settled(), std::max(from, log_.first_sequence()), options_.link && options_.first_awaited};
  return delivery.keeps_settled() ? options_.first_awaited(delivery.first_needed()) : UINT64_MAX;
}

uint64_t LogQueue::first_to_keep(uint64_t far) const {
  const uint64_t from = first_kept(far);
  // A route that drops events at its limit first gives up those that a receiver has.
  const bool drops = options_.overflow != Overflow::keep_all;
  return from >= settled() || (drops && log_.bytes_from(from) > options_.bytes_max) ? UINT64_MAX : from;
}

uint64_t LogQueue::kept_bytes(uint64_t from) const {
  return from < settled() ? log_.bytes_from(from) - log_.bytes_from(settled()) : 0;
}

// --- the events that wait

const Record* LogQueue::waiting(uint64_t& position) {
  position = behind_gaps(position);
  const Record* record = peek(position);
  if (record) drops_.note_begin(*record);
  return record;
}

void LogQueue::drop(const Drop& range, uint64_t CursorEntry::* reason) {
  entry_.dropped += range.events;
  entry_.*reason += range.events;
  drops_.add(range);
}

uint64_t LogQueue::waiting_bytes_at_most() const {
  const std::optional<uint64_t> begins = out_.empty() ? settled_byte_ : std::optional(out_.back().end_byte);
  const uint64_t all = begins ? log_.end_byte() - *begins : log_.bytes_from(handed_out_);
  return all - std::min(all, dropped_bytes_from(handed_out_));
}

/// Returns the first position from `position` on that neither a drop nor a late range covers.
uint64_t LogQueue::behind_gaps(uint64_t position) const {
  for (uint64_t before = 0; before != position;) {
    before = position;
    if (const Drop* d = drops_.at(position)) position = d->last;
    if (const LateRange* r = late_.at(position)) position = r->last;
  }
  return position;
}

port::TargetCounters LogQueue::counters() const {
  port::TargetCounters c;
  const uint64_t undelivered = drops_.events(), undelivered_bytes = drops_.bytes_from(0);
  c.in = log_.durable_events() - entry_.began;
  c.dropped = entry_.dropped;
  c.dropped_expired = entry_.dropped_expired;
  c.dropped_damaged = entry_.dropped_damaged;
  c.dropped_full = entry_.dropped_full;
  c.dropped_keep = entry_.dropped_keep;
  c.dead_lettered = entry_.dead_lettered;
  const uint64_t late = late_.events(entry_.settled);
  c.delivered = entry_.events - entry_.began - (entry_.dropped - undelivered) - entry_.dead_lettered - late;
  c.duplicate = entry_.duplicate;
  c.maybe_duplicate = entry_.maybe_duplicate;
  c.queued = log_.durable_events() - entry_.events - undelivered + late;
  c.queued_bytes = late_.bytes(entry_.settled);
  c.oldest_unacked = late_.oldest(entry_.settled);
  if (entry_.settled == log_.durable_end()) return c;
  const Record* first = nullptr;
  if (out_.empty()) first = peek(behind_gaps(entry_.settled));
  const uint64_t bytes = settled_byte_ ? log_.end_byte() - *settled_byte_ : log_.bytes_from(entry_.settled);
  c.queued_bytes += bytes - std::min(bytes, undelivered_bytes);
  if (entry_.events == log_.durable_events()) return c;  // a filler has no age
  const WallTime oldest = !out_.empty() ? out_.front().accepted_at : first ? first->accepted_at : WallTime{};
  if (oldest != WallTime{}) c.oldest_unacked = std::min(c.oldest_unacked.value_or(oldest), oldest);
  return c;
}

}  // namespace ph::spool
