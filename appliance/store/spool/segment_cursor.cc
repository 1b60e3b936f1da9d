// Cursors of the segment log. They read segment after segment, and return lost records as gap records. The number of
// lost events is the difference of the totals in the adjacent records.
#include <algorithm>

#include "base/log.h"
#include "codec/event/block.h"
#include "store/spool/segment_log_impl.h"

namespace ph::spool {

SegmentLog::Place LogCursor::end() const {
  return end_ ? *end_ : SegmentLog::Place{log_.durable_end(), log_.durable_events()};
}

Result<std::optional<Record>> LogCursor::next(SegmentLog::Reach reach) {
  if (!held_ && !end_ && log_.tail_.has(position_)) return read_tail(reach);
  if (!held_) {
    auto read = read_next();
    if (!read || !*read || !(*read)->damaged || (*read)->released || !log_.options_.on_damaged) return read;
    held_ = std::move(*read);
  }
  PH_TRY(log_.options_.on_damaged(held_->first, held_->sequence + 1));
  return std::exchange(held_, std::nullopt);
}

std::optional<Record> LogCursor::read_tail(SegmentLog::Reach reach) {
  const uint64_t until = reach == SegmentLog::Reach::shown ? log_.tail_.shown_end() : log_.durable_end();
  std::optional<Record> record = log_.tail_.record_at(position_, until);
  if (!record) return record;
  // If the cursor falls behind the tail, it looks for its place in the files as a new one does.
  segment_ = 0;
  reader_.reset();
  file_.reset();
  events_given_ = true;
  position_ = record->sequence + 1;
  events_ = record->events_before + record->events;
  last_accepted_ = record->accepted_at;
  return record;
}

Result<std::optional<Record>> LogCursor::read_next() {
  while (position_ < end().sequence) {
    PH_ASSIGN(bool open, ensure_open());
    if (!open) {  // nothing is left that could hold it
      if (!damage_) damage_ = Damaged{segment_, 0, 0, "segment file missing"};
      return gap(end().sequence, end().events_before, last_accepted_, 0);
    }
    auto segment = log_.segments_.find(segment_);
    if (segment != log_.segments_.end()) reader_->set_limit(segment->second.bytes);
    auto item = reader_->next(position_);
    if (!item) {
      unreadable_ = segment_;
      return log_.unreadable(segment_, position_, item.error());
    }
    const uint64_t read = segment_;
    auto record = take(*item);
    log_.readable(read, position_);
    if (record) return record;
  }
  return std::nullopt;
}

std::optional<SegmentLog::Place> LogCursor::pass_unreadable() {
  if (held_) return std::nullopt;
  PH_ASSERT(unreadable_ != 0, "only what could not be read is passed");
  auto& segments = log_.segments_;
  for (auto later = segments.upper_bound(unreadable_); later != segments.end(); ++later) {
    auto opened = open_segment(log_.files_, log_.path(later->first));
    // Without a whole header the number of events before it is not known.
    if (!opened || !opened->header.header) continue;
    file_.reset();
    reader_.reset();
    damage_.reset();
    segment_ = std::prev(later)->first;
    position_ = later->first;
    events_ = opened->header.header->events_before;
    return SegmentLog::Place{position_, events_};
  }
  log_.seal();
  return std::nullopt;
}

/// Converts an item of the current segment to a record at this position; nullopt: continue with the next item.
std::optional<Record> LogCursor::take(const SegmentReader::Item& item) {
  using What = SegmentReader::What;
  const RecordHeader& h = item.header;
  if (item.damaged_end)
    log_warn("spool_batch_end_damaged",
             {{"spool", log_.name()}, {"segment", segment_name(segment_)}, {"offset", item.damaged_end->offset}});
  if (item.what == What::damaged_bytes) {
    damage_ = Damaged{segment_, item.offset, item.bytes, item.zeros ? "zeros" : "no record header"};
    return std::nullopt;
  }
  if (item.what == What::end || h.sequence >= std::min(bound_, end().sequence)) {
    if (leave_segment("records missing")) return std::nullopt;
    return gap(end().sequence, end().events_before, last_accepted_, item.offset);
  }
  if (h.sequence < position_) {
    if (!events_given_) events_ = h.events_after();
    damage_.reset();
    return std::nullopt;
  }
  if (h.covers_from() > position_) {
    if (!damage_) damage_ = Damaged{segment_, item.offset, 0, "records missing"};
    Record lost = gap(h.covers_from(), h.events_before, h.accepted_at, item.offset);
    reader_->put_back(item);  // it comes next, behind the gap
    return lost;
  }
  damage_.reset();
  // A gap record may cover events that its writer could not count, but a reader that has read all earlier records can.
  // At a position within several records that were lost together, the total is unknown unless an earlier record has it.
  const bool inside = item.what == What::damaged_record && h.covers_from() < position_;
  if (h.kind == RecordKind::block && !inside) events_ = h.events_before;
  last_accepted_ = h.accepted_at;
  if (auto s = log_.segments_.find(segment_); s != log_.segments_.end())
    s->second.mark({item.entry.sequence, item.entry.offset, item.entry.events_before});
  if (item.what == What::damaged_record) {
    damage_ = Damaged{segment_, item.offset, item.bytes, "checksum"};
    return gap(h.sequence + 1, h.events_after(), h.accepted_at, item.offset + item.bytes);
  }
  if (h.kind == RecordKind::gap) {  // counted when it was found, and when it was repaired
    return gap(h.sequence + 1, h.events_after(), h.accepted_at, item.offset + item.bytes);
  }
  Record r;
  r.first = position_;
  r.sequence = h.sequence;
  r.events = h.events;
  r.events_before = h.events_before;
  r.accepted_at = h.accepted_at;
  r.block = item.payload;
  r.bytes = item.bytes;
  r.end_byte = byte_at(item.offset + item.bytes);
  position_ = h.sequence + 1;
  events_ = h.events_after();
  return r;
}

/// Positions from here up to `until` are lost.
Record LogCursor::gap(uint64_t until, uint64_t events_after, WallTime accepted_at, uint64_t end_offset) {
  if (end_ && until > end_->sequence) {
    until = end_->sequence;
    events_after = end_->events_before;
  }
  Record r;
  r.first = position_;
  r.sequence = until - 1;
  r.events = events_after > events_ ? events_after - events_ : 0;
  r.events_before = events_;
  r.accepted_at = accepted_at;
  r.end_byte = byte_at(end_offset);
  r.damaged = true;
  r.released = log_.released(r.first, until);
  event::Block block;
  block.gap = true;
  block.topic = r.released ? "dropped" : "damaged";
  block.id = {NodeId{}, StreamId{log_.epoch()}, r.first, until};
  block.events = r.events;
  block.accepted_at = accepted_at;
  r.block = Slice(event::encode(block));
  if (damage_ && !r.released)
    log_.found({damage_->segment, damage_->offset, damage_->bytes, r.first, until, r.events, events_, damage_->reason});
  damage_.reset();
  position_ = until;
  events_ = events_after;
  return r;
}

uint64_t LogCursor::byte_at(uint64_t offset) const {
  return file_ ? base_ + offset : log_.end_byte();
}

void LogCursor::let_go(uint64_t segment, uint64_t end) {
  if (segment_ != segment || position_ < end) return;
  reader_.reset();
  file_.reset();
}

/// Moves to the next segment; false if there is none.
bool LogCursor::leave_segment(std::string reason) {
  auto following = log_.segments_.upper_bound(segment_);
  if (following == log_.segments_.end() || following->first >= end().sequence) {
    if (!damage_) damage_ = Damaged{segment_, reader_ ? reader_->offset() : 0, 0, std::move(reason)};
    return false;
  }
  file_.reset();
  reader_.reset();
  return true;
}

/// False when no segment is left to look at.
Result<bool> LogCursor::ensure_open() {
  while (!file_) {
    auto& segments = log_.segments_;
    auto segment = segments.upper_bound(segment_ != 0 ? segment_ : position_);
    if (segment_ == 0 && segment != segments.begin()) --segment;
    if (segment == segments.end() || segment->first >= end().sequence) return false;
    auto opened = open_at(segment);
    if (opened) break;
    const bool missing = opened.error().code == port::file_errors::not_found;
    if (missing) opened = log_.check_directory();
    if (!opened) {
      unreadable_ = segment->first;
      return log_.unreadable(segment->first, position_, opened.error());
    }
    segment_ = segment->first;
    damage_ = Damaged{segment_, 0, segment->second.bytes, "segment file missing"};
  }
  return true;
}

Result<> LogCursor::open_at(LogImpl::Segments::iterator segment) {
  uint64_t first = segment->first;
  PH_ASSIGN(auto opened, open_segment(log_.files_, log_.path(first)));
  auto following = std::next(segment);
  bound_ = following == log_.segments_.end() ? UINT64_MAX : log_.begins(following);
  RecordSeed seed{log_.epoch(), first};
  if (opened.header.header) {
    const SegmentHeader& h = *opened.header.header;
    seed.epoch = h.epoch;
    segment->second.begins = h.begins;
    if (segment_ == 0 && !events_given_) events_ = h.events_before;
  }
  if (opened.header.damaged)
    log_warn("spool_segment_header_damaged", {{"spool", log_.name()}, {"segment", segment_name(first)}});
  uint64_t offset = kRecordsOffset;
  if (segment_ == 0) {  // only the first one may hold records before our position
    for (const auto& mark : segment->second.marks) {
      if (mark.sequence > position_) break;
      offset = mark.offset;
      if (!events_given_) events_ = mark.events_before;
    }
  }
  segment_ = first;
  base_ = segment->second.base;
  file_ = std::move(opened.file);
  reader_.emplace(*file_, seed, offset, segment->second.bytes);
  return {};
}

}  // namespace ph::spool
