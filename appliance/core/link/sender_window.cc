#include "core/link/sender_window.h"

#include <algorithm>
#include <utility>

#include "codec/link/parking.h"
#include "core/link/packed.h"

namespace ph::link {

void SenderWindow::add_batch(SenderQueue& s, SenderBatch&& batch) {
  for (SenderBatch& part : SenderRangeOwners::parts_by_range_owner(s, std::move(batch))) {
    if (state_.options.hash)
      add_hashed(s, std::move(part));
    else
      begin(add_run(s, std::move(part)));
  }
}

/// Sets the state of a newly registered batch.
void SenderWindow::begin(OutboundBatch& b) {
  SenderQueue& s = *b.stream;
  if (s.acked.contains(b.first, b.last))
    acknowledge(b);
  else if (SenderRangeOwners::has_range_owner(s, b.first, b.last))
    wait_for_range_owner(b);
  else
    make_pending(b);
}

/// Registers a batch, or a run of it, as the last one of the stream.
OutboundBatch& SenderWindow::add_run(SenderQueue& s, SenderBatch&& batch) {
  auto [it, fresh] = s.batches.try_emplace(batch.first);
  PH_ASSERT(fresh, "batches of a stream do not overlap");
  OutboundBatch& b = it->second;
  b.stream = &s;
  b.first = batch.first;
  b.last = batch.last;
  b.events = batch.events;
  b.size = batch.packed.size();
  b.packed = std::move(batch.packed);
  b.ordinal = s.next_ordinal++;
  unacked_events_ += b.events;
  unacked_bytes_ += b.size;
  charged_ += b.charge();
  if (!s.stretched && s.stretches()) {
    s.stretched = true;
    ++state_.sources[s.source].stretched;
  }
  for (auto early = s.early_rejects.begin(); early != s.early_rejects.end() && early->first < b.last;) {
    const Reject& reject = early->second;
    report_reject(b, std::max(reject.first, b.first), std::min(reject.last, b.last), reject.reason);
    early = reject.last <= b.last ? s.early_rejects.erase(early) : std::next(early);
  }
  return b;
}

void SenderWindow::add_hashed(SenderQueue& s, SenderBatch&& batch) {
  for (Run& run : partitions_.runs_of(batch)) {
    OutboundBatch& b = add_run(s, {batch.stream, run.first, run.last, run.events, std::move(run.packed)});
    b.owner = run.owner;
    b.owned_at = partitions_.epoch();
    b.partitions = std::move(run.partitions);
    begin(b);
  }
}

void SenderWindow::add_oversize(SenderQueue& s, const SenderBatch& batch) {
  std::vector<PlacedBlock> blocks = blocks_within(batch.packed, batch.first, batch.last, batch.first, batch.last);
  PH_ASSERT(!blocks.empty() && blocks.back().last == batch.last, "a source packs whole blocks");
  for (PlacedBlock& block : blocks) {
    std::string bytes;
    put_varint(bytes, block.last - block.first);
    put_sized(bytes, block.block.view());
    bool fits = bytes.size() <= limits::kFrameMax - 256;
    if (!fits) s.acked.add(std::max(block.first, s.settled), block.last);
    if (!fits) s.early_rejects[block.first] = {block.first, block.last, "frame_too_long"};
    add_batch(s, {s.id, block.first, block.last, block.events, Slice(std::move(bytes))});
  }
}

/// Makes the batch wait for its range owner. Events with the same keys go to no receiver meanwhile.
void SenderWindow::wait_for_range_owner(OutboundBatch& b) {
  b.stream->waiting.insert(b.first);
  partitions_.fence(b, kNoReceiver);
}

void SenderWindow::release_waiting(SenderQueue& s) {
  std::vector<OutboundBatch*> free;
  for (uint64_t first : s.waiting) {
    OutboundBatch& b = s.batches.at(first);
    if (!SenderRangeOwners::has_range_owner(s, b.first, b.last)) free.push_back(&b);
  }
  for (OutboundBatch* b : free) {
    s.waiting.erase(b->first);
    make_pending(*b);
  }
}

void SenderWindow::cover(SenderQueue& s, uint64_t first, uint64_t last) {
  first = std::max(first, s.settled);
  if (first >= last) return;
  s.acked.add(first, last);
  auto it = s.batches.upper_bound(first);
  if (it != s.batches.begin()) --it;
  while (it != s.batches.end() && it->first < last) {
    OutboundBatch& b = it->second;
    ++it;  // splitting adds pieces before it
    if (b.acked || b.last <= first) continue;
    if (s.acked.contains(b.first, b.last))
      acknowledge(b);
    else if (b.pending)
      split(b);
  }
  if (s.range_owners.empty()) return;
  range_owners_.settle_range_owners(s);
  release_waiting(s);
}

void SenderWindow::report_found(const OutboundBatch& b) {
  if (b.sent || b.events > 0) return;
  for (const Range& r : b.stream->acked.within(b.first, b.last))
    state_.effects.emplace_back(effect::Found{b.stream->source, b.stream->id, r.first, r.last});
}

void SenderWindow::acknowledge(OutboundBatch& b) {
  SenderQueue& s = *b.stream;
  report_found(b);
  if (b.at != kNoReceiver) {
    state_.peers[b.at].acked_flight = std::max(state_.peers[b.at].acked_flight, b.flight);
    state_.peers[b.at].pace.acked(b.departure, b.size, state_.now);
  }
  take_from_flight(b);
  no_longer_pending(b);
  forget_maybe(b);
  s.waiting.erase(b.first);
  unfence(b);
  if (!b.sent) s.duplicates += b.events - b.rejected_events;  // a receiver had it before this run sent it
  uncount(b);
  b.packed = {};
  b.acked = true;
  mark_dirty(s);
}

void SenderWindow::uncount(const OutboundBatch& b) {
  unacked_events_ -= b.events;
  unacked_bytes_ -= b.size;
  charged_ -= b.charge();
}

void SenderWindow::take_from_flight(OutboundBatch& b) {
  if (b.at == kNoReceiver) return;
  SenderPeer& peer = state_.peers[b.at];
  peer.in_flight.erase(b.flight);
  peer.in_flight_bytes -= b.size;
  b.at = kNoReceiver;
}

void SenderWindow::no_longer_pending(OutboundBatch& b) {
  if (!b.pending) return;
  b.pending = false;
  b.stream->pending.erase(b.first);
  if (state_.options.hash) b.stream->owned[b.owner].erase(b.first);
  change_pending(*b.stream, b, false);
}

void SenderWindow::change_pending(SenderQueue& s, const OutboundBatch& b, bool pending) {
  schedule_.count_pending(s, b, pending);
  parking_.look_at_parking(s);
}

void SenderWindow::forget_maybe(OutboundBatch& b) {
  for (ReceiverIndex r : b.maybe) {
    --b.stream->use[r].uncertain;
    --state_.peers[r].uncertain;
  }
  b.maybe.clear();
}

void SenderWindow::unfence(OutboundBatch& b) {
  if (partitions_.remove_fence(b)) schedule_.activate(*b.stream);
}

void SenderWindow::make_pending(OutboundBatch& b) {
  if (b.acked || b.pending) return;
  SenderQueue& s = *b.stream;
  unfence(b);
  b.pending = true;
  s.pending.insert(b.first);
  change_pending(s, b, true);
  if (state_.options.hash) {
    s.owned[b.owner].insert(b.first);
    if (b.owned_at != partitions_.epoch()) s.owned_at = 0;
  }
  if (s.acked.intersects(b.first, b.last)) split(b);
  schedule_.activate(s);
}

/// Cuts a pending batch of which a part is covered, so that only the rest is sent, possibly to a receiver without that
/// part. Returns false if it cannot be cut there: the batch is then sent whole, and a receiver that has a part skips
/// it.
bool SenderWindow::split(OutboundBatch& b) {
  SenderQueue& s = *b.stream;
  std::vector<OutboundBatch> pieces;
  uint64_t at = b.first, events = 0;
  auto add = [&](uint64_t last, bool covered) {
    if (at >= last) return true;
    auto part = cut_packed(b.packed, b.first, b.last, at, last);
    if (!part) return false;
    OutboundBatch& piece = pieces.emplace_back();
    piece.first = at;
    piece.last = last;
    piece.events = part->events;
    piece.packed = std::move(part->packed);
    piece.acked = covered;
    // rejected events are in the covered part
    if (covered && b.rejected_events) piece.rejected_events = refused_events(s, piece);
    events += part->events;
    at = last;
    return true;
  };
  for (const Range& gap : s.acked.missing(b.first, b.last))
    if (!add(gap.first, true) || !add(gap.last, false)) return false;
  if (!add(b.last, true) || events != b.events) return false;
  replace(b, std::move(pieces));
  return true;
}

uint64_t SenderWindow::refused_events(const SenderQueue& s, const OutboundBatch& b) {
  uint64_t events = 0;
  for (const Range& refused : s.rejected.within(b.first, b.last))
    for (const PlacedBlock& block : blocks_within(b.packed, b.first, b.last, refused.first, refused.last))
      events += block.events;
  return std::min(events, b.events);
}

void SenderWindow::replace(OutboundBatch& b, std::vector<OutboundBatch>&& pieces) {
  SenderQueue& s = *b.stream;
  no_longer_pending(b);
  uncount(b);
  OutboundBatch whole = b;
  forget_maybe(b);  // each piece is counted again
  for (OutboundBatch& piece : pieces) {
    bool covered = piece.acked;
    OutboundBatch& kept = piece.first == b.first ? b : s.batches[piece.first];
    piece.acked = false;
    piece.stream = &s;
    piece.size = piece.packed.size();
    piece.ordinal = whole.ordinal;
    piece.order = whole.order;
    piece.maybe = whole.maybe;
    piece.counted = whole.counted;
    piece.sent = whole.sent;
    for (ReceiverIndex r : piece.maybe) {
      ++s.use[r].uncertain;
      ++state_.peers[r].uncertain;
    }
    kept = std::move(piece);
    unacked_events_ += kept.events;
    unacked_bytes_ += kept.size;
    charged_ += kept.charge();
    if (covered) {
      acknowledge(kept);
    } else {
      kept.pending = true;
      s.pending.insert(kept.first);
      change_pending(s, kept, true);
      if (state_.options.hash) s.owned[kept.owner].insert(kept.first);
      if (kept.owned_at != partitions_.epoch()) s.owned_at = 0;
    }
  }
}

void SenderWindow::renumber(SenderQueue& s, uint64_t from) {
  auto it = s.batches.lower_bound(from);
  s.next_ordinal = it == s.batches.begin() ? 0 : std::prev(it)->second.ordinal + 1;
  for (; it != s.batches.end(); ++it) it->second.ordinal = s.next_ordinal++;
}

void SenderWindow::join_acknowledged(SenderQueue& s) {
  OutboundBatch* before = nullptr;
  for (auto it = s.batches.begin(); it != s.batches.end();) {
    OutboundBatch& b = it->second;
    if (!before || !before->acked || !b.acked || before->sent_to != b.sent_to) {
      before = &b;
      ++it;
      continue;
    }
    before->last = b.last;
    before->events += b.events;
    before->rejected_events += b.rejected_events;
    it = s.batches.erase(it);
  }
  renumber(s, 0);
  if (s.stretched && !s.stretches()) {
    s.stretched = false;
    --state_.sources[s.source].stretched;
  }
  schedule_.activate(s);
}

void SenderWindow::take_back(StreamId stream, uint64_t from) {
  SenderQueue* s = state_.find(stream);
  PH_ASSERT(s && s->parked_from == from, "what is taken back was asked for");
  s->by_source.taken_back = true;
  for (auto it = s->batches.lower_bound(from); it != s->batches.end(); it = s->batches.erase(it)) {
    OutboundBatch& b = it->second;
    PH_ASSERT(b.pending && b.maybe.empty(), "what is taken back is nowhere");
    no_longer_pending(b);
    unfence(b);
    uncount(b);
  }
  s->next = from;
  s->next_ordinal = s->batches.empty() ? 0 : s->batches.rbegin()->second.ordinal + 1;
  if (s->stretched && !s->stretches()) {
    s->stretched = false;
    --state_.sources[s->source].stretched;
  }
}

void SenderWindow::note_reject(SenderQueue& s, const Reject& reject) {
  uint64_t first = std::max(reject.first, s.settled);
  for (const Range& part : s.rejected.missing(first, std::max(first, reject.last))) {
    auto it = s.batches.upper_bound(part.first);
    if (it != s.batches.begin()) --it;
    for (; it != s.batches.end() && it->first < part.last; ++it) {
      OutboundBatch& b = it->second;
      uint64_t from = std::max(part.first, b.first), to = std::min(part.last, b.last);
      // Acknowledged batches have no bytes left, because another receiver accepted them.
      if (from < to && !b.acked) report_reject(b, from, to, reject.reason);
    }
    uint64_t later = std::max(part.first, s.next);
    if (later < part.last) s.early_rejects[later] = {later, part.last, reject.reason};
  }
  // A reject is a response, and it is permanent, so no other receiver gets the events.
  cover(s, reject.first, reject.last);
}

void SenderWindow::report_reject(OutboundBatch& b, uint64_t first, uint64_t last, const std::string& reason) {
  SenderQueue& s = *b.stream;
  for (PlacedBlock& block : blocks_within(b.packed, b.first, b.last, first, last)) {
    if (s.rejected.intersects(block.first, block.last)) continue;
    s.rejected.add(block.first, block.last);
    s.lingering[block.first] = {block.last, std::nullopt, is_park_reason(reason)};
    b.rejected_events = std::min(b.events, b.rejected_events + block.events);
    state_.effects.emplace_back(
        effect::Rejected{s.source, s.id, block.first, block.last, std::move(block.block), reason});
  }
}

void SenderWindow::mark_dirty(SenderQueue& s) {
  if (s.dirty) return;
  s.dirty = true;
  dirty_.push_back(s.id);
}

void SenderWindow::advance_changed() {
  std::vector<StreamId> dirty;
  dirty.swap(dirty_);
  for (StreamId id : dirty)
    if (SenderQueue* s = state_.find(id)) advance(*s);
}

/// Advances `settled` over the acknowledged prefix and reports it, once for all batches of an input.
void SenderWindow::advance(SenderQueue& s) {
  s.dirty = false;
  uint64_t before = s.settled, events = 0;
  while (!s.batches.empty()) {
    const OutboundBatch& b = s.batches.begin()->second;
    if (!b.acked) break;
    events += b.events - b.rejected_events;
    s.settled = b.last;
    s.batches.erase(s.batches.begin());
  }
  if (s.settled != before) {
    s.acked.forget_below(s.settled);
    s.rejected.forget_below(s.settled);
    s.given_up.forget_below(s.settled);
    uint64_t duplicates = std::min(s.duplicates, events);
    s.duplicates -= duplicates;
    state_.effects.emplace_back(effect::Advanced{s.source, s.id, s.settled, events, duplicates});
    if (s.stretched && !s.stretches()) {
      s.stretched = false;
      --state_.sources[s.source].stretched;
    }
    if (!s.pending.empty()) schedule_.activate(s);  // it may have been too far above settled
  }
  uint64_t far = std::min(s.settled, s.far_ranges.acked.contiguous_from(s.far));
  if (far > s.far) {
    s.far = far;
    s.far_ranges.acked.forget_below(far);
    if (state_.sources[s.source].wants_far) state_.effects.emplace_back(effect::FarAdvanced{s.source, s.id, far});
  }
  if (!s.far_ranges.unreported.empty()) {
    if (state_.sources[s.source].wants_far)
      for (const Range& r : s.far_ranges.unreported.within(s.far, s.settled))
        state_.effects.emplace_back(effect::FarAhead{s.source, s.id, r.first, r.last});
    s.far_ranges.unreported.forget_below(s.settled);
  }
  if (s.closing && s.batches.empty()) send_close(s);
}

uint64_t SenderWindow::settled_to_report(SenderQueue& s) const {
  for (auto& [first, reject] : s.lingering) {
    if (reject.last > s.settled || reject.settled_at) break;
    reject.settled_at = state_.now;
  }
  while (!state_.options.confirms_stored && !s.lingering.empty()) {
    const auto& oldest = s.lingering.begin()->second;
    if (oldest.parked || !oldest.settled_at || state_.now < *oldest.settled_at + state_.options.reject_linger) break;
    s.lingering.erase(s.lingering.begin());
  }
  return s.lingering.empty() ? s.settled : std::min(s.settled, s.lingering.begin()->first);
}

void SenderWindow::send_close(SenderQueue& s) {
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    const ReceiverState state = state_.peers[r].state;
    if (state == ReceiverState::ready || (state == ReceiverState::resuming && !s.use[r].asked))
      state_.send(r, CloseStream{s.id});
  }
  drop_stream(s);
}

void SenderWindow::forget_batches(SenderQueue& s) {
  for (auto& [first, b] : s.batches) {
    if (b.acked) continue;
    take_from_flight(b);
    no_longer_pending(b);
    forget_maybe(b);
    unfence(b);
    uncount(b);
  }
  s.batches.clear();
  range_owners_.remove_range_owners(s);
  s.acked.clear();
  s.early_rejects.clear();
  s.next = s.settled;
  if (std::exchange(s.stretched, false)) --state_.sources[s.source].stretched;
}

void SenderWindow::drop_stream(SenderQueue& s) {
  forget_batches(s);
  parking_.forget_holds(s);
  schedule_.unschedule(s);
  state_.streams.erase(s.id);
}

}  // namespace ph::link
