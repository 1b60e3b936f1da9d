#include "core/link/sender_balance.h"

#include <algorithm>
#include <utility>

#include "codec/event/block.h"
#include "core/link/packed.h"

namespace ph::link {

void SenderDispatch::await_resumes() {
  resume_until_ = state_.now + state_.options.resume_timeout;
}

void SenderDispatch::check_waits() {
  if (affinity_.take_due()) schedule_.activate_all();
  if (resume_over_ || state_.now < resume_until_) return;
  resume_over_ = true;
  schedule_.activate_all();
}

Instant SenderDispatch::dispatch_due() const {
  const Instant due = std::min(affinity_.due(), resume_over_ ? Instant::max() : resume_until_);
  return schedule_.turns().empty() ? due : std::min(due, flow_.limit().opens_at(state_.now));
}

/// Returns true if a receiver that an earlier run used for the stream has not answered RESUME yet.
bool SenderDispatch::waits_for_resume(const SenderQueue& s) const {
  if (s.unasked.receivers == 0) return false;
  if (!resume_over_) return true;
  for (size_t r = 0; r < state_.peers.size(); ++r)
    if (s.use[r].unasked && state_.peers[r].state == ReceiverState::resuming) return true;
  return false;
}

void SenderDispatch::pump() {
  size_t vain = 0;  // consecutive streams that have sent nothing, and wait for another turn
  while (vain <= schedule_.turns().size() && flow_.limit().open(state_.now)) {
    const uint64_t weights = flow_.working_weight();
    SenderQueue* s = schedule_.turns().next([&](ReceiverIndex r) { return flow_.has_room(state_.peers[r], weights); });
    if (!s) break;
    if (s->pending.empty() || s->counting || s->by_source.recalled || waits_for_resume(*s)) {
      schedule_.count_waiting(*s, false);
      continue;
    }
    const size_t others = schedule_.turns().size();
    if (state_.options.hash ? pump_hashed(*s) : pump_in_turns(*s))
      vain = 0;
    else if (schedule_.turns().size() > others)
      ++vain;
  }
  for (size_t r = 0; r < state_.peers.size(); ++r)
    if (state_.peers[r].state == ReceiverState::ready && !flow_.has_credit(state_.peers[r]) &&
        schedule_.turns().waits_for(r))
      flow_.send_need(r);
}

/// Returns true if a batch was sent.
bool SenderDispatch::pump_in_turns(SenderQueue& s) {
  OutboundBatch& b = s.batches.at(*s.pending.begin());
  if (b.ordinal - s.batches.begin()->second.ordinal >= kSpanMax) {  // advance() activates it again
    schedule_.count_waiting(s, false);
    return false;
  }
  if (const auto key = affinity_.key_of(b)) return pump_keyed(s, b, *key);
  if (count_copies(s, b)) return false;  // counted() activates it again
  ReceiverIndex chosen = kNoReceiver;
  const Pick picked = pick(s, chosen);
  // durable(), RELEASE or a receiver that becomes ready activates it again
  if (picked == Pick::stream_waits) return false;
  if (picked == Pick::found) {
    if (order_.defers(b)) return false;
    flow_.cut_to_fit(b, chosen);
    launch(b, chosen);
  }
  schedule_.activate(s);
  return picked == Pick::found;
}

/// Returns true if the batch was sent. It waits for its own receiver even if others have room.
bool SenderDispatch::pump_keyed(SenderQueue& s, OutboundBatch& b, OrderKey key) {
  const ReceiverIndex r = affinity_.receiver_for(b, key);
  if (r == kNoReceiver || s.use[r].probing) {
    schedule_.count_waiting(s, false);
    return false;
  }
  if (count_copies(s, b)) return false;  // counted() activates it again
  if (s.use[r].state == ReceiverProgress::State::unused) request_use(s, r);
  if (s.use[r].state != ReceiverProgress::State::durable) return false;  // durable() activates it again
  if (order_.defers(b)) return false;
  const SenderPeer& peer = state_.peers[r];
  if (!flow_.has_room(peer, flow_.working_weight())) {
    if (!flow_.has_credit(peer)) flow_.send_need(r);
    schedule_.await_room(s, r);
    // The batches for a silent receiver must not keep those for the others from being pulled.
    schedule_.count_waiting(s, !affinity_.has_come(peer.progress_at + state_.options.resume_timeout));
    return false;
  }
  if (std::vector<OutboundBatch> pieces = affinity_.pieces_of(b, key); !pieces.empty()) {
    window_.replace(b, std::move(pieces));
    SenderWindow::renumber(s, b.first);
  }
  flow_.cut_to_fit(b, r);
  launch(b, r);
  if (b.at == r) affinity_.sent(b);
  schedule_.activate(s);
  return true;
}

SenderDispatch::Pick SenderDispatch::pick(SenderQueue& s, ReceiverIndex& chosen) {
  const uint64_t weights = flow_.working_weight();
  bool full = false;
  std::vector<ReceiverIndex> candidates, durable;
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    const SenderPeer& peer = state_.peers[r];
    if (peer.state != ReceiverState::ready || s.use[r].held || s.use[r].probing) continue;
    if (!flow_.has_room(peer, weights)) {
      if (!flow_.has_credit(peer)) flow_.send_need(r);
      full = true;
      continue;
    }
    candidates.push_back(r);
    if (s.use[r].state == ReceiverProgress::State::durable) durable.push_back(r);
  }
  // The turn came because of the room of a receiver that gets only a probe. Its response activates the stream.
  full = full && std::ranges::none_of(s.use, &ReceiverProgress::probing);
  if (candidates.empty()) return full ? Pick::receivers_full : Pick::stream_waits;
  if (std::find(durable.begin(), durable.end(), s.intended) != durable.end()) {
    chosen = std::exchange(s.intended, kNoReceiver);
    return Pick::found;
  }
  ReceiverIndex turn = *next_turn(candidates);
  if (s.use[turn].state == ReceiverProgress::State::durable) {
    chosen = turn;
    return Pick::found;
  }
  if (s.use[turn].state == ReceiverProgress::State::unused) {
    request_use(s, turn);
  }
  s.intended = turn;
  if (auto other = next_turn(durable)) {  // does not wait while another receiver is available
    chosen = *other;
    return Pick::found;
  }
  return Pick::stream_waits;
}

/// One record of WillUse covers all connections to an address.
void SenderDispatch::request_use(SenderQueue& s, ReceiverIndex r) {
  for (size_t other = 0; other < state_.peers.size(); ++other)
    if (state_.peers[other].place == state_.peers[r].place) s.use[other].state = ReceiverProgress::State::requested;
  state_.effects.emplace_back(effect::WillUse{s.source, s.id, r});
}

/// Smooth weighted round robin: each candidate gains its weight, and the one with the highest sum is chosen and reduced
/// by the total.
std::optional<ReceiverIndex> SenderDispatch::next_turn(const std::vector<ReceiverIndex>& candidates) {
  if (candidates.empty()) return std::nullopt;
  int64_t total = 0;
  ReceiverIndex richest = candidates.front();
  for (ReceiverIndex r : candidates) {
    SenderPeer& peer = state_.peers[r];
    peer.turn += peer.options.weight;
    total += peer.options.weight;
    if (peer.turn > state_.peers[richest].turn) richest = r;
  }
  state_.peers[richest].turn -= total;
  return richest;
}

/// Returns true if a batch was sent.
bool SenderDispatch::pump_hashed(SenderQueue& s) {
  if (s.owned_at != partitions_.epoch()) find_owners(s);
  bool launched = false, crowded = false;
  for (auto& [r, runs] : s.owned) {
    if (runs.empty() || r == kNoReceiver) continue;
    const SenderPeer& peer = state_.peers[r];
    if (peer.state != ReceiverState::ready || s.use[r].held) continue;  // a change of this activates the stream
    if (s.use[r].probing) continue;                                     // the response activates it again
    if (s.use[r].state != ReceiverProgress::State::durable) {
      if (s.use[r].state == ReceiverProgress::State::unused) request_use(s, r);
      continue;  // durable() activates it again
    }
    OutboundBatch* next = SenderPartitions::next_run(s, r, runs);
    if (!next) continue;  // advance() or the end of its fence activates it again
    OutboundBatch& b = *next;
    if (!flow_.has_room(peer, 0) || !flow_.limit().open(state_.now)) {
      if (!flow_.has_credit(peer)) flow_.send_need(r);
      crowded = true;
      continue;
    }
    if (count_copies(s, b)) return launched;  // counted() activates it again
    flow_.cut_to_fit(b, r);
    launch(b, r);
    launched = true;
  }
  if (launched || crowded)
    schedule_.activate(s);
  else
    schedule_.count_waiting(s, false);
  return launched;
}

/// Assigns all pending runs to the current owners. Runs whose keys now have different owners, or of which only some are
/// fenced, are cut again.
void SenderDispatch::find_owners(SenderQueue& s) {
  s.owned_at = partitions_.epoch();
  s.owned.clear();
  const std::vector<uint64_t> pending(s.pending.begin(), s.pending.end());
  for (uint64_t first : pending) {
    OutboundBatch& b = s.batches.at(first);
    if (partitions_.fits_owner(s, b)) {
      s.owned[b.owner].insert(first);
      continue;
    }
    std::vector<OutboundBatch> pieces;
    for (Run& run : partitions_.runs_apart(b)) {
      OutboundBatch& piece = pieces.emplace_back();
      piece.first = run.first;
      piece.last = run.last;
      piece.events = run.events;
      piece.packed = std::move(run.packed);
      piece.owner = run.owner;
      piece.owned_at = partitions_.epoch();
      piece.partitions = std::move(run.partitions);
      if (b.rejected_events) piece.rejected_events = SenderWindow::refused_events(s, piece);
    }
    window_.replace(b, std::move(pieces));
  }
  SenderWindow::renumber(s, 0);
}

/// Returns the number of receivers that may have the batch already; each one is a possible additional copy.
uint32_t SenderDispatch::copies(const OutboundBatch& b) const {
  const SenderQueue& s = *b.stream;
  const auto may_have_it = [&](const ReceiverProgress& use) { return use.unasked && b.first < use.assigned; };
  const bool unknown = s.unasked.receivers > 0 && b.first < s.assigned &&
                       (b.first < s.unasked.removed_below || std::ranges::any_of(s.use, may_have_it)) &&
                       !(state_.options.strict && state_.options.strict_before);
  return static_cast<uint32_t>(b.maybe.size()) + (unknown ? 1 : 0) + (s.given_up.intersects(b.first, b.last) ? 1 : 0);
}

/// Returns true if the stream must wait for counted(). Counts all pending batches at once, each copy once, but only
/// when a receiver can take them: until then the receivers that may have them can return and answer RESUME.
bool SenderDispatch::count_copies(SenderQueue& s, const OutboundBatch& next) {
  if (copies(next) <= next.counted) return false;
  bool taker = false;
  for (size_t r = 0; r < state_.peers.size(); ++r)
    taker |= state_.peers[r].state == ReceiverState::ready && !s.use[r].held && flow_.has_credit(state_.peers[r]);
  if (!taker) return false;
  uint64_t events = 0;
  for (uint64_t first : s.pending) {
    OutboundBatch& b = s.batches.at(first);
    uint32_t now = copies(b);
    if (now <= b.counted) continue;
    events += b.events * (now - b.counted);
    b.counted = now;
  }
  s.counting = true;
  state_.effects.emplace_back(effect::ReroutedUnasked{s.source, s.id, events});
  return true;
}

void SenderDispatch::launch(OutboundBatch& b, ReceiverIndex r) {
  SenderQueue& s = *b.stream;
  SenderPeer& peer = state_.peers[r];
  ReceiverProgress& use = s.use[r];
  PH_ASSERT(copies(b) <= b.counted, "a further copy is counted before it can come to be");
  window_.no_longer_pending(b);
  if (peer.in_flight.empty()) peer.progress_at = state_.now;
  partitions_.fence(b, r);
  b.at = b.sent_to = r;
  b.flight = next_flight_++;
  window_.report_found(b);
  b.sent = true;
  peer.in_flight.emplace_hint(peer.in_flight.end(), b.flight, &b);
  b.departure = peer.pace.sent(b.size, peer.in_flight_bytes, state_.now);
  peer.in_flight_bytes += b.size;
  use.probing = use.doubtful();
  use.sent_below = std::max(use.sent_below, b.last);
  Encoded frame = flow_.frame_for(r, b,
                                  Events{.stream = s.id,
                                         .settled = window_.settled_to_report(s),
                                         .hold_epoch = use.hold_epoch,
                                         .first = b.first,
                                         .last = b.last,
                                         .events = b.events,
                                         .wants_far = state_.sources[s.source].wants_far,
                                         .packed = b.packed,
                                         .far = state_.sources[s.source].wants_far ? s.far : 0,
                                         .attempt = range_owners_.attempt_of(b),
                                         .checkpoint = s.checkpoint,
                                         .spare = state_.sources[s.source].spare});
  state_.effects.emplace_back(effect::Send{r, std::move(frame)});
}

}  // namespace ph::link
