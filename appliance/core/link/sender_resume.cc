// Sender: connections. Connects with back-off, sends RESUME before any events, and decides when the batches of a lost
// connection may go elsewhere.
#include <algorithm>

#include "core/link/sender_state.h"

namespace ph::link {
namespace {

constexpr int kProbeOutageShare = 60;  // delays are at most this part of the duration of the outage

}  // namespace

void SenderCore::connect(ReceiverIndex r) {
  SenderPeer& peer = peers_[r];
  peer.state = ReceiverState::connecting;
  peer.reached = false;
  peer.progress_at = now_;
  ++peer.connects;
  effects_.emplace_back(effect::Connect{r});
}

void SenderCore::connected(ReceiverIndex receiver, const Hello& hello, Instant now) {
  now_ = now;
  SenderPeer& peer = peers_[receiver];
  if (peer.state != ReceiverState::connecting) return;
  peer.reached = true;
  if (options_.strict && !(hello.features & features::strict)) {
    drop(receiver, "the receiver cannot stage: dedup = \"strict\" needs a newer one");
    return finish();
  }
  peer.state = ReceiverState::resuming;
  peer.reached = true;
  peer.node = hello.node;
  peer.inflates = hello.features & features::zstd;
  peer.progress_at = peer.received_at = now;
  peer.credit = peer.sent = peer.owed = peer.allowance = 0;
  peer.pinged = peer.need_sent = false;
  peer.supports_need = hello.features & features::need;
  peer.acked_flight = peer.overtaken_flight = 0;
  ask(receiver);
  finish();
}

/// Sends RESUME for every stream for which the receiver was used. This also informs the receiver about the current
/// connection and settled position of streams without uncertain batches. Each receiver is also asked for the streams of
/// an earlier process: if the disk is an old copy, it does not list the receivers that were used after it.
void SenderCore::ask(ReceiverIndex r) {
  SenderPeer& peer = peers_[r];
  peer.asked.clear();
  Resume resume;
  auto send_it = [&] {
    auto& ids = peer.asked.emplace_back();
    for (const auto& s : resume.streams) {
      ids.push_back(s.stream);
      streams_.at(s.stream).use[r].asked = true;
    }
    send(r, resume);
    resume.streams.clear();
  };
  for (auto& [id, s] : streams_) {
    if (s.use[r].state != ReceiverProgress::State::durable && !s.stored) continue;
    resume.streams.push_back({id, settled_to_report(s), sources_[s.source].wants_far ? s.far : 0});
    if (resume.streams.size() == kResumeStreams) send_it();
  }
  if (!resume.streams.empty() || peer.asked.empty()) send_it();
}

void SenderCore::on(ReceiverIndex r, const Resumed& resumed) {
  SenderPeer& peer = peers_[r];
  if (peer.state != ReceiverState::resuming || peer.asked.empty()) return drop(r, "RESUMED without RESUME");
  const auto& ids = peer.asked.front();
  bool same = ids.size() == resumed.streams.size();
  for (size_t i = 0; same && i < ids.size(); ++i) same = ids[i] == resumed.streams[i].stream;
  if (!same) return drop(r, "RESUMED does not answer RESUME");
  for (const Resumed::Stream& reported : resumed.streams) {
    SenderQueue* s = find(reported.stream);
    // Closed or renewed in the meantime. Since RESUME this connection represents the stream, and it is the last one.
    if (!s) {
      send(r, CloseStream{reported.stream});
      continue;
    }
    s->use[r].asked = false;
    if (!resume_stream(r, *s, reported)) return drop(r, "RESUMED contains positions that were never sent");
  }
  peer.asked.pop_front();
  if (!peer.asked.empty()) return;
  peer.state = ReceiverState::ready;
  peer.dropped_us = false;
  peer.retry_delay = options_.probe_min;
  if (options_.strict) publish_owned(r);
  look_at_all_parking();
  watch_presence();
  activate_all();
}

/// Returns false if the response is contradictory.
bool SenderCore::resume_stream(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported) {
  ReceiverProgress& use = s.use[r];
  uint64_t below = std::max(reported.settled, reported.highest);
  auto known = [&](const auto& range) { return range.last <= below; };
  if (!std::all_of(reported.accepted.begin(), reported.accepted.end(), known) ||
      !std::all_of(reported.rejects.begin(), reported.rejects.end(), known))
    return false;
  uint64_t possible = std::max(std::min(s.assigned, use.assigned), s.settled);
  for (size_t other = 0; other < peers_.size(); ++other)  // one node may have several addresses
    if (peers_[other].node == peers_[r].node) possible = std::max(possible, s.use[other].sent_below);
  if (renewed_.contains(s.id)) {  // kept only for its far acknowledgements
    for (const Span& span : reported.far) s.far_acked.add(span.first, std::min(span.last, s.settled));
    for (const Resumed::Staged& staged : reported.staged) discard(r, s.id, staged.attempt);
    mark_dirty(s);
    return true;
  }
  if (below > possible) {
    // The disk of this node was restored from an older copy: it would assign the same positions twice.
    effects_.emplace_back(effect::Renew{s.source, s.id});
    for (const Resumed::Staged& staged : reported.staged) discard(r, s.id, staged.attempt);
    renewed_.insert(s.id);
    forget_batches(s);
    // Settled events may not be at the end of their path yet. That is reported only under the old id.
    bool far_to_come = sources_[s.source].wants_far && s.far < s.settled;
    for (const Span& span : reported.far) s.far_acked.add(span.first, std::min(span.last, s.settled));
    far_to_come ? mark_dirty(s) : drop_stream(s);
    return true;
  }
  use.known_below = std::max(use.known_below, below);
  if (use.unasked) {  // the first HELLO of this run closed all connections of the previous run
    for (size_t other = 0; other < peers_.size(); ++other)
      if (peers_[other].place == peers_[r].place) s.use[other].unasked = false;
    --s.unasked;
  }
  for (const Reject& reject : reported.rejects) note_reject(s, reject);
  cover(s, 0, reported.settled);
  for (const Span& span : reported.accepted) cover(s, span.first, span.last);
  for (const Span& span : reported.far) {
    s.far_acked.add(span.first, std::min(span.last, below));
    s.far_unreported.add(span.first, std::min(span.last, below));
  }
  resolve(r, s);
  if (options_.strict) resume_owned(r, s, reported);
  mark_dirty(s);
  return true;
}

/// Resolves uncertain batches after RESUMED: those that the receiver does not have may be sent again.
void SenderCore::resolve(ReceiverIndex r, SenderQueue& s) {
  if (s.use[r].uncertain == 0) return;
  std::vector<OutboundBatch*> free;
  for (auto& [first, b] : s.batches) {
    auto at = std::find(b.maybe.begin(), b.maybe.end(), r);
    if (at == b.maybe.end()) continue;
    b.maybe.erase(at);
    --s.use[r].uncertain;
    --peers_[r].uncertain;
    if (b.at == kNoReceiver && may_go_elsewhere(b)) free.push_back(&b);
  }
  for (OutboundBatch* b : free) make_pending(*b);
}

bool SenderCore::may_go_elsewhere(const OutboundBatch& b) const {
  return std::all_of(b.maybe.begin(), b.maybe.end(), [this](ReceiverIndex r) { return peers_[r].expired; });
}

void SenderCore::drop(ReceiverIndex r, std::string reason) {
  effects_.emplace_back(effect::Disconnect{r, reason});
  lost(r, std::move(reason));
}

void SenderCore::lost(ReceiverIndex r, std::string reason) {
  SenderPeer& peer = peers_[r];
  const bool was_connected = peer.state == ReceiverState::ready || peer.state == ReceiverState::resuming;
  if (peer.state == ReceiverState::ready) peer.away_since = now_;
  if (peer.reached && peer.state != ReceiverState::ready) peer.dropped_us = true;
  peer.state = ReceiverState::idle;
  ++peer.failures;
  peer.last_error = std::move(reason);
  peer.retry_delay = std::min(peer.retry_delay, longest_delay(peer));
  // Two thirds of the delay, with jitter of half of that: never above the delay, and not at the same time as other
  // nodes.
  peer.retry_at = now_ + random_.jitter(peer.retry_delay * 2 / 3);
  peer.retry_delay = peer.retry_delay * 2;
  if (options_.strict) lose_staged(r);
  if (!peer.in_flight.empty() && peer.uncertain == 0) {
    peer.lost_at = now_;
    peer.expired = false;
  }
  for (auto& [flight, b] : peer.in_flight) {
    b->at = kNoReceiver;
    b->maybe.push_back(r);
    ++b->stream->use[r].uncertain;
    ++peer.uncertain;
  }
  peer.in_flight.clear();
  peer.in_flight_bytes = 0;
  peer.pace = {};  // the next path may be slower
  if (was_connected) look_at_all_parking();
  forget_connection(r);
  if (options_.strict) lose_range_owners(r);
  expire(r);
  if (was_connected) activate_all();  // a stream that waited for this receiver may use another one
}

/// Removes an ended connection's requests and holds from the streams. Most attempts end before there are any.
void SenderCore::forget_connection(ReceiverIndex r) {
  SenderPeer& peer = peers_[r];
  peer.pinged = false;
  peer.overtaken_flight = 0;
  peer.held.clear();
  const bool asked = !std::exchange(peer.asked, {}).empty();
  if (!std::exchange(peer.has_held, false) && !asked) return;
  for (auto& [id, s] : streams_) {
    ReceiverProgress& use = s.use[r];
    use.asked = false;
    use.hold_epoch = 0;
    if (std::exchange(use.held, nullptr) && --s.holders == 0) held_streams_.erase(id);
  }
}

/// Returns the maximum delay between attempts. An attempt at a lost receiver costs almost nothing, so after a short
/// outage the receiver is used again within a second or two; after an hour, seconds no longer matter. A receiver that
/// responds and then closes the connection has a high load, so the delay increases at once. The receiver itself limits
/// the rate of new connections (kAcceptsASecond).
Duration SenderCore::longest_delay(const SenderPeer& peer) const {
  if (peer.dropped_us) return options_.probe_max;
  Duration quick = std::min(options_.probe_quick, options_.probe_max);
  return std::clamp((now_ - peer.away_since) / kProbeOutageShare, quick, options_.probe_max);
}

/// After resume_timeout without a response, the uncertain batches of the receiver go elsewhere. With one receiver they
/// wait.
void SenderCore::expire(ReceiverIndex r) {
  SenderPeer& peer = peers_[r];
  if (peer.uncertain == 0 || peer.expired || options_.receivers.size() < 2 || peer.state == ReceiverState::resuming ||
      now_ < peer.lost_at + options_.resume_timeout)
    return;
  peer.expired = true;
  for (auto& [id, s] : streams_) {
    if (s.use[r].uncertain == 0) continue;
    std::vector<OutboundBatch*> free;
    for (auto& [first, b] : s.batches)
      if (!b.maybe.empty() && b.at == kNoReceiver && may_go_elsewhere(b)) free.push_back(&b);
    for (OutboundBatch* b : free) make_pending(*b);
  }
}

}  // namespace ph::link
