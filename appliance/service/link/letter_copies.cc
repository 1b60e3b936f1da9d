#include "service/link/letter_copies.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "service/link/letter_debts.h"

namespace ph::relay {

LetterCopies::LetterCopies(Options options, port::Loop& loop)
    : options_(std::move(options)), loop_(loop), timer_(loop.make_timer()) {}

Result<> LetterCopies::load(port::KeyedStore& store) {
  PH_TRY(store_.load(options_.upstream, store, [this](StreamId id, const std::string& route, link::Range positions) {
    letters_[id].route = route;
    letters_[id].positions.add(positions.first, positions.last);
  }));
  look_later();
  return {};
}

// --- far acknowledgements of the sources

void LetterCopies::note(StreamId hop_stream, StreamId stream, const std::vector<link::Span>& dead) {
  if (dead.empty()) return;
  if (passages_.size() >= kStreamsMax && !passages_.contains(stream)) {
    ++given_up_;
    return;
  }
  link::RangeSet& noted = passages_[stream].noted[letter_stream(hop_stream)];
  for (const link::Span& span : dead)
    noted.add(noted.size() < kRangesMax ? span.first : std::min(span.first, noted.highest()), span.last);
}

void LetterCopies::pass_far_advanced(port::EventSource& source, StreamId stream, uint64_t far) {
  const auto it = passages_.find(stream);
  if (it == passages_.end()) return source.far_advanced(stream, far);
  const uint64_t before = std::exchange(it->second.far, far);
  for (auto& [id, noted] : it->second.noted) noted.forget_below(before);
  pass(source, stream, {std::min(before, far), far});
}

void LetterCopies::pass_far_ahead(port::EventSource& source, StreamId stream, link::Range range) {
  if (!passages_.contains(stream)) return source.far_ahead(stream, range.first, range.last);
  pass(source, stream, range);
}

void LetterCopies::pass(port::EventSource& source, StreamId stream, link::Range range) {
  Passage& passage = passages_.at(stream);
  for (auto& [id, noted] : passage.noted) {
    const std::vector<link::Range> dead = noted.within(range.first, range.last);
    if (dead.empty()) continue;
    noted.remove(range.first, range.last);
    Letters& letters = letters_[id];
    letters.route = &source == this ? letters_.at(stream).route : source.route();
    letters.source = &source;
    letters.stream = stream;
    for (const link::Range& r : dead)
      for (const link::Range& part : letters.positions.missing(r.first, r.last)) keep(id, letters, part);
    if (!letters.uncopied.empty()) passage.holders.insert(id);
    if (letters.positions.empty()) letters_.erase(id);
  }
  std::erase_if(passage.noted, [](const auto& of) { return of.second.empty(); });
  look_later();
  tell(source, stream, range);
}

/// Somebody with ack = "far" must not wait for an operator, so such a letter is copied or given up.
void LetterCopies::keep(StreamId id, Letters& letters, link::Range range) {
  uint64_t first = copy(id, letters, range);
  if (first >= range.last) return;
  if (letters.source->awaits_far()) {
    ++given_up_;
    return;
  }
  if (letters.uncopied.size() >= kRangesMax) first = std::min(first, letters.positions.highest());
  letters.uncopied.add(first, range.last);
  letters.positions.add(first, range.last);
}

/// Returns the first position that has no copy because there is no room, or because it cannot be read now.
uint64_t LetterCopies::copy(StreamId id, Letters& letters, link::Range range) {
  const uint64_t bytes_max = std::min(kBytesMax, options_.spare_disk() / kShareOfDisk);
  while (range.first < range.last && store_.bytes() < bytes_max && store_.batches() < kBatchesMax) {
    const auto batch = letters.source->read_again(letters.stream, range.first, range.last, kBatchBytes);
    if (!batch) break;
    PH_ASSERT(batch->first == range.first && batch->last > range.first, "a source continues at the position");
    const uint64_t last = std::min(batch->last, range.last);
    if (batch->events > 0 && !store_.put(id, letters.route, *batch, last)) break;
    batch->events > 0 ? letters.positions.add(range.first, last) : letters.positions.remove(range.first, last);
    range.first = last;
  }
  return range.first;
}

/// Reports `range` to its source, without the uncopied letters. The source may close the stream in these calls.
void LetterCopies::tell(port::EventSource& source, StreamId stream, link::Range range) {
  const auto it = passages_.find(stream);
  if (it == passages_.end()) return;
  link::RangeSet held;
  std::erase_if(it->second.holders, [&](StreamId id) {
    const auto letters = letters_.find(id);
    if (letters != letters_.end()) held.add(letters->second.uncopied);
    return letters == letters_.end() || letters->second.uncopied.empty();
  });
  const uint64_t far = held.empty() ? it->second.far : std::min(it->second.far, held.list().front().first);
  if (it->second.noted.empty() && it->second.holders.empty()) passages_.erase(it);
  if (far < range.last)
    for (const link::Range& r : held.missing(std::max(range.first, far), range.last))
      source.far_ahead(stream, r.first, r.last);
  if (far > 0) source.far_advanced(stream, far);
}

void LetterCopies::closed(StreamId stream) {
  const auto passage = passages_.extract(stream);
  if (passage.empty()) return;
  for (const StreamId id : passage.mapped().holders) {
    const auto it = letters_.find(id);
    if (it == letters_.end()) continue;
    for (const link::Range& r : std::exchange(it->second.uncopied, {}).list())
      it->second.positions.remove(r.first, r.last);
    if (it->second.positions.empty()) letters_.erase(it);
  }
}

// --- the copies

std::map<StreamId, link::RangeSet> LetterCopies::waits() const {
  std::map<StreamId, link::RangeSet> out;
  for (const auto& [id, letters] : letters_) out[id] = letters.positions;
  return out;
}

/// Resent letters may have become dead letters again, so they pass like those of any source.
void LetterCopies::reached(StreamId letters, link::Range range) {
  if (letters_.contains(letters)) pass_far_ahead(*this, letters, range);
}

void LetterCopies::far_ahead(StreamId letters, uint64_t first, uint64_t last) {
  const auto it = letters_.find(letters);
  if (it == letters_.end()) return;
  Letters& of = it->second;
  port::EventSource* const holder = of.uncopied.intersects(first, last) ? of.source : nullptr;
  const StreamId stream = of.stream;
  const std::vector<link::Range> freed = of.uncopied.within(first, last);
  of.uncopied.remove(first, last);
  of.positions.remove(first, last);
  store_.remove(letters, {first, last}, of.positions);
  if (of.positions.empty()) {
    letters_.erase(it);
    closed(letters);
  }
  if (holder) tell(*holder, stream, {freed.front().first, freed.back().last});
}

std::optional<port::Batch> LetterCopies::read_again(StreamId letters, uint64_t from, uint64_t until, size_t bytes_max) {
  const auto it = letters_.find(letters);
  if (it == letters_.end()) return port::Batch{letters, from, until};
  const Letters& of = it->second;
  route_ = of.route;
  if (store_.end_at(letters, from) > from) return store_.read(letters, from);
  if (const uint64_t end = of.uncopied.contiguous_from(from); end > from)
    return of.source->read_again(of.stream, from, std::min(end, until), bytes_max);
  const std::vector<link::Range> later = of.positions.within(from + 1, until);
  return port::Batch{letters, from, later.empty() ? until : later.front().first};
}

/// The receiver that had the letters is replaced by one that rejects them at once. They become dead letters here, or
/// each check would send them again.
void LetterCopies::rejected(StreamId letters, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  const auto it = letters_.find(letters);
  const auto header = event::decode_header(block.view());
  if (it == letters_.end() || !header) return;
  options_.set_aside({loop_.wall_now(), it->second.route, options_.upstream, header->category, reason,
                      header->id.stream, header->id.first, header->id.last, std::move(block)},
                     guarded(alive_, [this, letters, first, last] { far_ahead(letters, first, last); }));
}

void LetterCopies::rerouted_unasked(uint64_t events, port::Task durable) {
  if (options_.sources.empty()) return durable();
  const auto own = std::ranges::find(options_.sources, route_, &port::EventSource::route);
  (own != options_.sources.end() ? *own : options_.sources.front())->rerouted_unasked(events, std::move(durable));
}

/// Gives copies up if the disk has become short, and makes those that were impossible before.
void LetterCopies::look() {
  for (const uint64_t bytes_max = options_.spare_disk() / kShareOfDisk * 2; store_.bytes() > bytes_max; ++given_up_) {
    const auto [id, positions] = store_.any();
    far_ahead(id, positions.first, positions.last);
    store_.remove(id, positions, {});
  }
  std::vector<StreamId> holders;
  for (const auto& [stream, passage] : passages_)
    holders.insert(holders.end(), passage.holders.begin(), passage.holders.end());
  for (const StreamId id : holders) {
    const auto it = letters_.find(id);
    if (it == letters_.end() || it->second.uncopied.empty()) continue;
    Letters& letters = it->second;
    const link::Range oldest = letters.uncopied.list().front();
    const link::Range copied{oldest.first, copy(id, letters, oldest)};
    letters.uncopied.remove(copied.first, copied.last);
    port::EventSource& source = *letters.source;
    const StreamId stream = letters.stream;
    if (letters.positions.empty()) letters_.erase(it);
    if (copied.first < copied.last) tell(source, stream, copied);
  }
  look_later();
}

void LetterCopies::look_later() {
  if (!letters_.empty() && !timer_->pending()) timer_->start(kLookEvery, [this] { look(); });
}

}  // namespace ph::relay
