#include "store/spool/late_delivery.h"

#include <algorithm>

namespace ph::spool {

// Varint number of ranges, each: u64 stream, then varints in the order of the struct, `last`, `settled` and `far` less
// `first`, `events_after` less `events_before`, and the time in milliseconds.
void encode(const std::vector<LateRange>& ranges, std::string& out) {
  put_varint(out, ranges.size());
  for (const LateRange& r : ranges) {
    put_fixed<uint64_t>(out, r.stream.value);
    for (uint64_t n : {r.first, r.last - r.first, r.settled - r.first, r.far - r.first, r.events_before, r.events(),
                       static_cast<uint64_t>(to_unix_ms(r.accepted_at))})
      put_varint(out, n);
  }
}

std::vector<LateRange> decode_late_ranges(Reader& in) {
  std::vector<LateRange> out;
  for (uint64_t n = in.varint(); n > 0 && in.ok(); --n) {
    LateRange& r = out.emplace_back();
    r.stream = StreamId{in.fixed<uint64_t>()};
    r.first = in.varint();
    r.last = r.first + in.varint();
    r.settled = r.first + in.varint();
    r.far = r.first + in.varint();
    r.events_before = in.varint();
    r.events_after = r.events_before + in.varint();
    r.accepted_at = from_unix_ms(static_cast<int64_t>(in.varint()));
  }
  return out;
}

void pack(std::string& packed, uint64_t span, ByteView block) {
  put_varint(packed, span);
  put_sized(packed, block);
}

LateDelivery::LateDelivery(SegmentLog& log, port::Loop& loop, std::function<void()> wake)
    : log_(log), loop_(loop), wake_(std::move(wake)), timer_(loop.make_timer()) {}

void LateDelivery::load(std::vector<LateRange> ranges) {
  lanes_.clear();
  for (const LateRange& r : ranges) add(r);
  for (const auto& lane : lanes_) lane->stored = true;
}

std::vector<LateRange> LateDelivery::ranges() const {
  std::vector<LateRange> out;
  for (const auto& lane : lanes_) out.push_back(lane->range);
  return out;
}

void LateDelivery::add(LateRange range) {
  auto next = std::ranges::upper_bound(lanes_, range.first, {}, [](const auto& l) { return l->range.first; });
  if (next != lanes_.end() && (*next)->range.first < range.last) {
    range.last = (*next)->range.first;
    range.events_after = (*next)->range.events_before;  // the cursor is not behind it: nothing of it is settled
  }
  auto lane = std::make_unique<Lane>();
  lane->range = range;
  rewind(*lane);
  lanes_.insert(next, std::move(lane));
}

void LateDelivery::rewind(Lane& lane) {
  lane.handed_out = lane.range.settled;
  lane.handed_events = lane.range.events_before;
  lane.out.clear();
  lane.cursor.reset();
  lane.peeked.reset();
}

const LateRange* LateDelivery::at(uint64_t position) const {
  for (const auto& lane : lanes_)
    if (lane->range.first == position) return &lane->range;
  return nullptr;
}

bool LateDelivery::stored(const LateRange& range) const {
  return std::ranges::any_of(lanes_, [&](const auto& l) { return l->range.stream == range.stream && l->stored; });
}

std::vector<StreamId> LateDelivery::written(const std::vector<LateRange>& ranges, bool wants_far) {
  std::vector<StreamId> ended;
  for (const LateRange& r : ranges) {
    Lane* lane = find(r.stream);
    if (!lane) continue;
    lane->stored = true;
    if (lane->read_at == Instant::max()) lane->read_at = {};
    if (r.settled == r.last && (!wants_far || r.far >= r.last)) ended.push_back(r.stream);
  }
  std::erase_if(lanes_, [&](const auto& l) { return std::ranges::find(ended, l->range.stream) != ended.end(); });
  return ended;
}

LateDelivery::Lane* LateDelivery::find(StreamId stream) {
  for (const auto& lane : lanes_)
    if (lane->range.stream == stream) return lane.get();
  return nullptr;
}

bool LateDelivery::has(StreamId stream) const {
  return std::ranges::any_of(lanes_, [&](const auto& l) { return l->range.stream == stream; });
}

// --- handing out

const Record* LateDelivery::peek(Lane& lane) {
  if (lane.peeked) return &*lane.peeked;
  if (!lane.cursor)
    lane.cursor = log_.read_from(lane.handed_out, lane.handed_events,
                                 SegmentLog::Place{lane.range.last, lane.range.events_after});
  auto record = lane.cursor->next();
  if (record && *record) return &*(lane.peeked = std::move(**record));
  lane.read_at = loop_.now() + kReadAgain;
  return nullptr;
}

std::optional<port::Batch> LateDelivery::next(size_t bytes_max, uint64_t passed) {
  std::optional<Instant> again;
  for (const auto& lane : lanes_) {
    if (lane->range.last > passed || lane->handed_out == lane->range.last) continue;
    if (lane->read_at <= loop_.now())
      if (auto batch = next_of(*lane, bytes_max)) return batch;
    again = std::min(again.value_or(lane->read_at), lane->read_at);
  }
  if (again && *again != Instant::max()) timer_->start(*again - loop_.now(), [this] { wake_(); });
  return std::nullopt;
}

std::optional<port::Batch> LateDelivery::next_of(Lane& lane, size_t bytes_max) {
  port::Batch batch;
  batch.stream = lane.range.stream;
  batch.first = lane.handed_out;
  std::string packed;
  while (packed.size() < std::max<size_t>(bytes_max, 1) && lane.handed_out < lane.range.last) {
    const Record* r = peek(lane);
    if (!r || (!packed.empty() && packed.size() + r->block.size() > bytes_max)) break;
    pack(packed, r->sequence + 1 - lane.handed_out, r->block.view());
    if (!r->damaged) batch.events += r->events;
    lane.handed_out = r->sequence + 1;
    lane.handed_events = r->events_before + r->events;
    lane.out.push_back({lane.handed_out, r->events, lane.handed_events, disposition_of(*r)});
    lane.peeked.reset();
  }
  if (packed.empty()) return std::nullopt;
  batch.last = lane.handed_out;
  batch.packed = Slice(std::move(packed));
  return batch;
}

// --- moving on

std::optional<uint64_t> LateDelivery::set_outcome(StreamId stream, uint64_t first, uint64_t last,
                                                  const Outcome& outcome) {
  Lane* lane = find(stream);
  return lane ? spool::set_outcome(lane->out, first, last, outcome) : std::nullopt;
}

void LateDelivery::advance(StreamId stream, uint64_t settled,
                           const std::function<void(Disposition, uint64_t events)>& passed) {
  Lane* lane = find(stream);
  while (lane && !lane->out.empty() && lane->out.front().last <= settled) {
    const Out& o = lane->out.front();
    lane->range.settled = o.last;
    lane->range.events_before = o.events_after;
    passed(o.disposition, o.events);
    if (o.disposition == Disposition::deliver) passed(Disposition::rejected, o.rejected);
    lane->out.pop_front();
  }
}

void LateDelivery::far_advanced(StreamId stream, uint64_t far) {
  if (Lane* lane = find(stream)) lane->range.far = std::max(lane->range.far, std::min(far, lane->range.last));
}

void LateDelivery::renew(StreamId stream) {
  Lane* lane = find(stream);
  if (!lane) return;
  lane->range.stream = loop_.random().stream_id();
  lane->stored = false;
  lane->read_at = Instant::max();
  rewind(*lane);
}

// --- figures

uint64_t LateDelivery::events(uint64_t passed) const {
  uint64_t sum = 0;
  for (const auto& l : lanes_) sum += l->range.last <= passed ? l->range.events() : 0;
  return sum;
}

uint64_t LateDelivery::bytes(uint64_t passed) const {
  uint64_t sum = 0;
  for (const auto& l : lanes_)
    if (l->range.last <= passed && l->range.events() > 0) sum += log_.bytes_in(l->range.settled, l->range.last);
  return sum;
}

std::optional<WallTime> LateDelivery::oldest(uint64_t passed) const {
  for (const auto& l : lanes_)
    if (l->range.last <= passed && l->range.settled < l->range.last) return l->range.accepted_at;
  return std::nullopt;
}

}  // namespace ph::spool
