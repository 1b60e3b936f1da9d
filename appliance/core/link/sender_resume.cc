#include "core/link/sender_resume.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "core/link/order_key.h"

namespace ph::link {
namespace {

/// Returns the position below which no receiver owes a far acknowledgement (docs/far_owed.md). Version 0.1.0 did not
/// record which events it sent without ack = "far", and a later ack = "far" would wait for them for ever.
uint64_t far_owed_from(const SenderQueue& s) {
  if (s.unasked.receivers > 0) return 0;
  uint64_t owed_from = UINT64_MAX, highest = 0;
  for (const ReceiverProgress& use : s.use) {
    if (use.settled_earlier == 0) continue;
    owed_from = std::min({owed_from, use.far_owed_from, use.settled_earlier});
    highest = std::max(highest, use.highest);
  }
  return std::min(owed_from, highest);  // a receiver with a restored disk owes nothing for the events that it has lost
}

/// Returns the end of the positions that the node behind `r` can have, over all connections to it.
uint64_t known_below(const SenderState& state, ReceiverIndex r, const SenderQueue& s) {
  uint64_t below = 0;
  for (size_t other = 0; other < state.peers.size(); ++other)
    if (other == r || state.peers[other].node == state.peers[r].node)
      below = std::max({below, s.use[other].sent_below, s.use[other].known_below});
  return below;
}

}  // namespace
namespace {

constexpr int kProbeOutageShare = 60;  // delays are at most this part of the duration of the outage
constexpr Duration kYoungOutage = 1min;
constexpr int kStuckOutageShare = 10;
constexpr Duration kStuckDelayMax = 10min;
constexpr int kConnectTimeoutsMax = 4;
constexpr Duration kPingAfterMax = 30s;  // without HEARTBEAT, a receiver closes a connection that is silent for 90 s

}  // namespace

void SenderConnections::connect(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  peer.state = ReceiverState::connecting;
  peer.reached = false;
  peer.progress_at = state_.now;
  ++peer.connects;
  state_.effects.emplace_back(effect::Connect{r});
}

void SenderConnections::greet(ReceiverIndex receiver, const Hello& hello) {
  SenderPeer& peer = state_.peers[receiver];
  peer.reached = true;
  if (state_.options.strict && !(hello.features & features::strict)) {
    return drop(receiver, "the receiver cannot stage, which dedup = \"strict\" needs");
  }
  peer.state = ReceiverState::resuming;
  peer.reached = true;
  peer.node = hello.node;
  peer.hello = hello;
  timing_[receiver].heartbeat = std::min(state_.options.request_timeout / 3, kPingAfterMax);
  if (state_.now - peer.progress_at < state_.options.request_timeout / 2) timing_[receiver].connect_timeouts = 1;
  peer.progress_at = peer.received_at = state_.now;
  peer.credit = peer.sent = peer.owed = peer.allowance = 0;
  peer.pinged = peer.need_sent = false;
  peer.acked_flight = peer.overtaken_flight = 0;
  ask(receiver);
}

/// Sends RESUME for every stream for which the receiver was used. This also informs the receiver about the current
/// connection and settled position of streams without uncertain batches. Each receiver is also asked for the streams of
/// an earlier process: if the disk is an old copy, it does not list the receivers that were used after it.
void SenderConnections::ask(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  peer.asked.clear();
  Resume resume;
  auto send_it = [&] {
    auto& ids = peer.asked.emplace_back();
    for (const auto& s : resume.streams) {
      ids.push_back(s.stream);
      state_.streams.at(s.stream).use[r].asked = true;
    }
    state_.send(r, resume);
    resume.streams.clear();
  };
  for (auto& [id, s] : state_.streams) {
    if (s.use[r].state != ReceiverProgress::State::durable && !s.stored) continue;
    resume.streams.push_back({id, window_.settled_to_report(s), state_.sources[s.source].wants_far ? s.far : 0});
    if (resume.streams.size() == kResumeStreams) send_it();
  }
  if (!resume.streams.empty() || peer.asked.empty()) send_it();
}

void SenderConnections::on_resumed(ReceiverIndex r, const Resumed& resumed) {
  SenderPeer& peer = state_.peers[r];
  if (peer.state != ReceiverState::resuming || peer.asked.empty()) return drop(r, "RESUMED without RESUME");
  const auto& ids = peer.asked.front();
  bool same = ids.size() == resumed.streams.size();
  for (size_t i = 0; same && i < ids.size(); ++i) same = ids[i] == resumed.streams[i].stream;
  if (!same) return drop(r, "RESUMED does not answer RESUME");
  for (const Resumed::Stream& reported : resumed.streams) {
    SenderQueue* s = state_.find(reported.stream);
    // Closed or renewed in the meantime. Since RESUME this connection represents the stream, and it is the last one.
    if (!s) {
      state_.send(r, CloseStream{reported.stream});
      continue;
    }
    s->use[r].asked = false;
    if (!resume_stream(r, *s, reported)) return drop(r, "RESUMED contains positions that were never sent");
  }
  peer.asked.pop_front();
  if (!peer.asked.empty()) return;
  // After an outage of this node's own network, the keys of the other receivers wait for them only briefly.
  if (!state_.any_ready())
    for (SenderPeer& other : state_.peers) other.retry_at = std::min(other.retry_at, state_.now);
  peer.state = ReceiverState::ready;
  peer.ready_since = state_.now;
  peer.retry_delay = state_.options.probe_min;
  if (state_.options.strict) range_owners_.publish_owned(r);
  for (const SourceIndex source : std::exchange(to_recall_, {})) parking_.recall(source);
  parking_.look_at_all_parking();
  partitions_.watch_presence();
  schedule_.activate_all();
}

/// Returns false if the response is contradictory.
bool SenderConnections::resume_stream(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported) {
  ReceiverProgress& use = s.use[r];
  uint64_t below = std::max(reported.settled, reported.highest);
  auto known = [&](const auto& range) { return range.last <= below; };
  if (!std::all_of(reported.accepted.begin(), reported.accepted.end(), known) ||
      !std::all_of(reported.rejects.begin(), reported.rejects.end(), known))
    return false;
  uint64_t& highest = state_.sources[s.source].highest[r];
  highest = std::max(highest, reported.highest);
  uint64_t possible = std::max(std::min(s.assigned, use.assigned), s.settled);
  // Only a sender raises `settled`. Beyond the positions of earlier runs, that was a clone with events of its own.
  const bool cloned = use.sent_below > 0 && reported.settled > std::max(possible, use.known_below);
  for (size_t other = 0; other < state_.peers.size(); ++other)  // one node may have several addresses
    if (state_.peers[other].node == state_.peers[r].node) possible = std::max(possible, s.use[other].sent_below);
  if (renewed_.contains(s.id)) {  // kept only for its far acknowledgements
    for (const Span& span : reported.far) s.far_ranges.acked.add(span.first, std::min(span.last, s.settled));
    for (const Resumed::Staged& staged : reported.staged) range_owners_.discard(r, s.id, staged.attempt);
    window_.mark_dirty(s);
    return true;
  }
  if (reported.same_content == true) possible = std::max(possible, reported.checkpoint.end);
  if (cloned || below > possible || reported.same_content == false) {
    // The disk of this node was restored from an older copy: it would assign the same positions twice.
    state_.effects.emplace_back(effect::Renew{s.source, s.id});
    for (const Resumed::Staged& staged : reported.staged) range_owners_.discard(r, s.id, staged.attempt);
    renewed_.insert(s.id);
    to_recall_.insert(s.source);
    window_.forget_batches(s);
    // Settled events may not be at the end of their path yet. That is reported only under the old id.
    bool far_to_come = state_.sources[s.source].wants_far && s.far < s.settled;
    for (const Span& span : reported.far) s.far_ranges.acked.add(span.first, std::min(span.last, s.settled));
    far_to_come ? window_.mark_dirty(s) : window_.drop_stream(s);
    return true;
  }
  use.known_below = std::max(use.known_below, below);
  if (use.unasked) {  // the first HELLO of this run closed all connections of the previous run
    for (size_t other = 0; other < state_.peers.size(); ++other)
      if (state_.peers[other].place == state_.peers[r].place) s.use[other].unasked = false;
    --s.unasked.receivers;
  }
  for (const Reject& reject : reported.rejects) window_.note_reject(s, reject);
  window_.cover(s, 0, reported.settled);
  for (const Span& span : reported.accepted) window_.cover(s, span.first, span.last);
  for (const Span& span : reported.far) {
    s.far_ranges.acked.add(span.first, std::min(span.last, below));
    s.far_ranges.unreported.add(span.first, std::min(span.last, below));
  }
  use.far_owed_from = reported.far_owed_from;
  use.owes_far = !reported.owed.empty();
  use.highest = reported.highest;
  if (const uint64_t owed_from = far_owed_from(s); owed_from > s.far) s.far_ranges.acked.add(s.far, owed_from);
  resolve(r, s);
  if (state_.options.strict) {
    range_owners_.resume_owned(r, s, reported);
    window_.release_waiting(s);
  }
  window_.mark_dirty(s);
  return true;
}

/// Resolves uncertain batches after RESUMED: those that the receiver does not have may be sent again.
void SenderConnections::resolve(ReceiverIndex r, SenderQueue& s) {
  if (s.use[r].uncertain == 0) return;
  std::vector<OutboundBatch*> free;
  for (auto& [first, b] : s.batches) {
    auto at = std::find(b.maybe.begin(), b.maybe.end(), r);
    if (at == b.maybe.end()) continue;
    b.maybe.erase(at);
    --s.use[r].uncertain;
    --state_.peers[r].uncertain;
    if (b.at == kNoReceiver && may_go_elsewhere(b)) free.push_back(&b);
  }
  for (OutboundBatch* b : free) window_.make_pending(*b);
}

/// Later messages wait behind an uncertain one, so it goes first, at the price of a possible duplicate. A batch without
/// events has no such price.
bool SenderConnections::may_go_elsewhere(const OutboundBatch& b) const {
  using enum SenderPeer::Expired;
  SenderPeer::Expired least = all;
  for (const ReceiverIndex r : b.maybe) least = std::min(least, state_.peers[r].loss.expired);
  return least == all || (least == messages && (b.events == 0 || has_message(b.packed)));
}

/// A receiver stores a range for each run of batches above the settled position, and only a limited number. If the
/// unanswered lines would stop the stream for that reason, they wait no longer than messages.
void SenderConnections::limit_span(SenderQueue& s) {
  if (!s.stretches() || state_.options.receivers.size() < 2) return;
  const auto is_awaited = [&](ReceiverIndex r) {
    const SenderPeer& peer = state_.peers[r];
    return s.use[r].uncertain > 0 && peer.loss.lines_due > peer.loss.at + state_.options.resume_timeout;
  };
  const auto receivers = std::views::iota(ReceiverIndex{0}, state_.peers.size());
  if (std::ranges::none_of(receivers, is_awaited)) return;
  window_.join_acknowledged(s);
  const auto stays = [](const auto& entry) { return entry.second.acked || !entry.second.maybe.empty(); };
  if (static_cast<uint64_t>(std::ranges::count_if(s.batches, stays)) < kSpanMax / 4 * 3) return;
  for (const ReceiverIndex r : receivers)
    if (is_awaited(r)) state_.peers[r].loss.lines_due = state_.peers[r].loss.at + state_.options.resume_timeout;
}

bool SenderConnections::is_renewed(StreamId stream) const {
  return renewed_.contains(stream);
}

void SenderConnections::on_ack(ReceiverIndex r, const Ack& ack) {
  SenderQueue* s = state_.find(ack.stream);
  if (!s) return;  // closed or renewed in the meantime
  uint64_t below = known_below(state_, r, *s);
  auto known = [&](const auto& range) { return range.last <= below || range.last <= s->settled; };
  if (!std::all_of(ack.accepted.begin(), ack.accepted.end(), known) ||
      !std::all_of(ack.rejects.begin(), ack.rejects.end(), known) ||
      !std::all_of(ack.far.begin(), ack.far.end(), known))
    return drop(r, "acknowledged what was never sent");
  state_.peers[r].retry_delay = state_.options.probe_min;
  for (const Reject& reject : ack.rejects) window_.note_reject(*s, reject);
  for (const Span& span : ack.accepted) window_.cover(*s, span.first, span.last);
  for (const Span& span : ack.far) {
    s->far_ranges.acked.add(span.first, span.last);
    s->far_ranges.unreported.add(span.first, span.last);
  }
  for (uint64_t attempt : ack.staged) range_owners_.staged(r, *s, attempt);
  s->duplicates += ack.duplicates;
  if (!ack.accepted.empty() || !ack.staged.empty()) {
    s->use[r].vain_holds = 0;
    if (std::exchange(s->use[r].probing, false)) schedule_.activate(*s);
  }
  window_.mark_dirty(*s);
  check_answers(r);
  limit_span(*s);
}

void SenderConnections::on_hold(ReceiverIndex r, const Hold& hold) {
  SenderQueue* s = state_.find(hold.stream);
  if (!s) return;
  parking_.add_hold(r, *s, hold.reason);
  ++s->use[r].hold_epoch;
  ++s->use[r].vain_holds;
  s->use[r].probing = false;
  schedule_.activate(*s);
  // The receiver has only acknowledged batches: it drops all others, and they may go elsewhere.
  std::vector<OutboundBatch*> back;
  for (auto& [first, b] : s->batches)
    if (b.at == r && !SenderRangeOwners::publishes(b, r)) back.push_back(&b);
  for (OutboundBatch* b : back) {
    window_.take_from_flight(*b);
    window_.make_pending(*b);
  }
  check_answers(r);
}

void SenderConnections::on_release(ReceiverIndex r, const Release& release) {
  SenderQueue* s = state_.find(release.stream);
  if (!s) return;
  const bool awaited = awaits_answer(r);
  const std::string* const reason = std::exchange(s->use[r].held, nullptr);
  if (!reason) return;
  parking_.look_at_parking(*s);
  state_.peers[r].held.remove(reason);
  if (!awaited && awaits_answer(r)) state_.peers[r].progress_at = state_.now;
  parking_.remove_holder(*s);
  schedule_.activate(*s);
}

void SenderConnections::check_connection(ReceiverIndex r, bool may_connect) {
  SenderPeer& peer = state_.peers[r];
  const bool late = state_.now >= answer_due(r);
  switch (peer.state) {
    case ReceiverState::idle:
      if (may_connect && state_.now >= peer.retry_at) connect(r);
      break;
    case ReceiverState::connecting:
      if (!late) break;
      timing_[r].connect_timeouts = std::min(2 * timing_[r].connect_timeouts, kConnectTimeoutsMax);
      drop(r, "not connected within the request timeout");
      break;
    case ReceiverState::resuming:
      if (late) drop(r, "no RESUMED within the request timeout");
      break;
    case ReceiverState::ready:
      if (awaits_answer(r) && late) {
        const bool loaded = peer.in_flight_bytes > Pace::kShortFlightMin;
        drop(r, "no progress within the request timeout");
        // TCP repairs a loss behind all that is queued, so the flight itself may have been the cause.
        if (loaded) peer.pace = Pace(true);
      } else if (peer.overtaken_flight != 0 && state_.now - peer.overtaken_at >= state_.options.request_timeout) {
        drop(r, "a batch stayed unanswered while later ones were acknowledged");
      } else if (!awaits_answer(r) && state_.now - peer.received_at >= timing_[r].heartbeat) {
        ping(r);
      }
  }
  expire(r);
}

void SenderConnections::ping(ReceiverIndex r) {
  state_.peers[r].pinged = true;
  state_.peers[r].progress_at = state_.now;
  state_.send(r, Ping{});
}

void SenderConnections::ping_early(ReceiverIndex r) {
  const SenderPeer& peer = state_.peers[r];
  if (peer.state == ReceiverState::ready && !awaits_answer(r) &&
      state_.now - peer.received_at >= timing_[r].heartbeat / 2)
    ping(r);
}

Instant SenderConnections::connections_due() const {
  Instant due = Instant::max();
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    const SenderPeer& peer = state_.peers[r];
    if (peer.state == ReceiverState::idle) {
      due = std::min(due, peer.retry_at);
    } else if (peer.state != ReceiverState::ready || awaits_answer(r)) {
      due = std::min(due, answer_due(r));
    } else {
      due = std::min(due, peer.received_at + timing_[r].heartbeat);
    }
    if (state_.options.hash && peer.state != ReceiverState::ready && !peer.keyless)
      due = std::min(due, peer.away_since + state_.options.resume_timeout);
    if (const Duration limit = state_.options.strict_give_up;
        limit != Duration::max() && peer.state != ReceiverState::ready && state_.now - peer.away_since < limit)
      due = std::min(due, peer.away_since + limit);
    if (peer.overtaken_flight != 0) due = std::min(due, peer.overtaken_at + state_.options.request_timeout);
    if (!peer.in_flight.empty()) due = std::min(due, peer.pace.pause(state_.now).value_or(Instant::max()));
    due = std::min(due, expiry_due(peer));
  }
  return due;
}

void SenderConnections::check_answers(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  uint64_t oldest = peer.in_flight.empty() ? 0 : peer.in_flight.begin()->first;
  if (oldest == 0 || oldest >= peer.acked_flight) {
    peer.overtaken_flight = 0;
  } else if (peer.overtaken_flight != oldest) {
    peer.overtaken_flight = oldest;
    peer.overtaken_at = state_.now;
  }
}

bool SenderConnections::awaits_answer(ReceiverIndex r) const {
  const SenderPeer& peer = state_.peers[r];
  if (peer.pinged) return true;
  return peer.owed > 0 ? peer.held.total() == 0 : !peer.in_flight.empty();
}

/// Returns when the receiver is disconnected if it makes no progress. Adds the time that the oldest batch in flight
/// needs: a long line cannot be cut, and takes minutes on a slow link.
Instant SenderConnections::answer_due(ReceiverIndex r) const {
  const SenderPeer& peer = state_.peers[r];
  const int timeouts = peer.state == ReceiverState::connecting ? timing_[r].connect_timeouts : 1;
  const Instant due = peer.progress_at + timeouts * state_.options.request_timeout;
  return peer.in_flight.empty() ? due : due + peer.pace.time_for(peer.in_flight.begin()->second->size);
}

void SenderConnections::drop(ReceiverIndex r, std::string reason) {
  state_.effects.emplace_back(effect::Disconnect{r, reason});
  lost(r, std::move(reason));
}

void SenderConnections::lost(ReceiverIndex r, std::string reason) {
  SenderPeer& peer = state_.peers[r];
  const bool was_connected = peer.state == ReceiverState::ready || peer.state == ReceiverState::resuming;
  if (peer.state == ReceiverState::ready) peer.away_since = state_.now;
  peer.failure = peer.reached && !was_connected ? SenderPeer::Failure::before_hello : SenderPeer::Failure::unreached;
  if (peer.state == ReceiverState::resuming) peer.failure = SenderPeer::Failure::before_resumed;
  peer.state = ReceiverState::idle;
  ++peer.failures;
  peer.last_error = std::move(reason);
  peer.retry_delay = std::min(peer.retry_delay, longest_delay(peer));
  // Two thirds of the delay, with jitter of half of that: never above the delay, and not at the same time as other
  // nodes.
  peer.retry_at = state_.now + state_.random.jitter(peer.retry_delay * 2 / 3);
  // Accepted attempts cost the peer something, so they must be more than one second apart, yet less than two.
  if (peer.failure != SenderPeer::Failure::unreached && state_.now - peer.away_since < kYoungOutage)
    peer.retry_at = state_.now + peer.retry_delay * 3 / 4 + (peer.retry_at - state_.now) / 4;
  peer.retry_delay = peer.retry_delay * 2;
  if (state_.options.strict) lose_staged(r);
  if (!peer.in_flight.empty() && peer.uncertain == 0) {
    peer.loss.at = state_.now;
    peer.loss.lines_due =
        state_.now + (state_.options.hash ? state_.options.resume_timeout : state_.options.lines_timeout);
    peer.loss.expired = SenderPeer::Expired::nothing;
    peer.loss.charge = 0;
  }
  for (auto& [flight, b] : peer.in_flight) {
    b->at = kNoReceiver;
    b->maybe.push_back(r);
    ++b->stream->use[r].uncertain;
    ++peer.uncertain;
    peer.loss.charge += b->charge();
  }
  peer.in_flight.clear();
  peer.in_flight_bytes = 0;
  if (was_connected) peer.pace = Pace(state_.has_priorities());  // the next path may be slower
  if (was_connected) parking_.look_at_all_parking();
  forget_connection(r);
  if (state_.options.strict) range_owners_.lose_range_owners(r);
  expire(r);
  if (was_connected) schedule_.activate_all();  // a stream that waited for this receiver may use another one
}

/// Handles a lost connection. Batches without a recorded owner may go elsewhere; the others wait for their owner.
void SenderConnections::lose_staged(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  for (auto& [flight, b] : std::exchange(peer.in_flight, {})) {
    b->at = kNoReceiver;
    if (SenderRangeOwners::publishes(*b, r))
      b->stream->waiting.insert(b->first);
    else
      window_.make_pending(*b);
  }
  peer.in_flight_bytes = 0;
}

/// Removes an ended connection's requests and holds from the streams. Most attempts end before there are any.
void SenderConnections::forget_connection(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  peer.pinged = false;
  peer.overtaken_flight = 0;
  peer.held.clear();
  const bool asked = !std::exchange(peer.asked, {}).empty();
  if (!std::exchange(peer.has_held, false) && !asked) return;
  for (auto& [id, s] : state_.streams) {
    ReceiverProgress& use = s.use[r];
    use.asked = false;
    use.hold_epoch = use.vain_holds = 0;
    use.probing = false;
    if (std::exchange(use.held, nullptr)) parking_.remove_holder(s);
  }
}

/// Returns the maximum delay between attempts. An attempt at a lost receiver costs almost nothing, so after a short
/// outage the receiver is used again within a second or two; after an hour, seconds no longer matter. That includes a
/// load balancer that accepts and closes connections. The receiver itself limits their rate (kAcceptsASecond). One that
/// sends HELLO but no RESUMED has a hanging disk, and each attempt costs a whole handshake.
Duration SenderConnections::longest_delay(const SenderPeer& peer) const {
  const Duration outage = state_.now - peer.away_since, most = state_.options.probe_max;
  const Duration quick = std::min(state_.options.probe_quick, most);
  if (outage < kYoungOutage)
    return peer.failure == SenderPeer::Failure::unreached ? quick : std::min(quick * 8 / 5, most);
  if (peer.failure == SenderPeer::Failure::before_resumed)
    return std::clamp(outage / kStuckOutageShare, most, std::max(most, kStuckDelayMax));
  return peer.failure == SenderPeer::Failure::before_hello ? most : std::clamp(outage / kProbeOutageShare, quick, most);
}

/// Returns when further uncertain batches of the receiver go elsewhere. With one receiver they wait.
Instant SenderConnections::expiry_due(const SenderPeer& peer) const {
  if (peer.uncertain == 0 || peer.loss.expired == SenderPeer::Expired::all || state_.options.receivers.size() < 2 ||
      peer.state == ReceiverState::resuming)
    return Instant::max();
  return peer.loss.expired == SenderPeer::Expired::nothing ? peer.loss.at + state_.options.resume_timeout
                                                           : peer.loss.lines_due;
}

void SenderConnections::expire(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  if (state_.now < expiry_due(peer)) return;
  peer.loss.expired = state_.now < peer.loss.lines_due ? SenderPeer::Expired::messages : SenderPeer::Expired::all;
  for (auto& [id, s] : state_.streams) {
    if (s.use[r].uncertain == 0) continue;
    limit_span(s);
    schedule_.activate(s);  // its messages may move now
    std::vector<OutboundBatch*> free;
    for (auto& [first, b] : s.batches)
      if (!b.maybe.empty() && b.at == kNoReceiver && may_go_elsewhere(b)) free.push_back(&b);
    for (OutboundBatch* b : free) window_.make_pending(*b);
  }
}

}  // namespace ph::link
