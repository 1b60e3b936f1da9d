#include "core/link/sender_pace.h"

#include <algorithm>
#include <utility>

#include "core/link/packed.h"

namespace ph::link {
namespace {

// bytes per second; on a faster link compression does not pay
constexpr uint64_t kWorthCompressing = 32 * 1024 * 1024;
constexpr uint32_t kPlainAfterVain = 15;  // batches
// Compression of this many bytes per second takes a few thousandths of a core. A short batch has a fixed cost.
constexpr uint64_t kTrickleRate = 1024 * 1024;
constexpr size_t kTrickleCostMin = 32 * 1024;
constexpr size_t kProbeBytes = 512;

}  // namespace

void SenderFlow::offered(SourceIndex source, size_t bytes) {
  SenderSource& s = state_.sources[source];
  if (s.priority > 0) s.lead = total_room() > 0 ? 0 : s.lead + bytes;
}

Encoded SenderFlow::frame_for(ReceiverIndex r, const OutboundBatch& b, Events events) {
  SenderPeer& peer = state_.peers[r];
  const size_t plain = events.packed.size();
  const bool trickle = state_.options.compress != Compress::none && is_trickle(plain);
  const bool is_long = state_.options.metered;
  const bool delta =
      trickle && (peer.hello.features & features::delta) && plain + kFrameHead <= (is_long ? kLongDeltaMax : kDeltaMax);
  if (Slice compact = delta ? Slice() : compressed(b, events.packed, peer, trickle); !compact.empty()) {
    events.codec = codecs::zstd;
    events.packed = std::move(compact);
  }
  Encoded frame = encode(std::move(events));
  peer.sent += frame.head.size() + plain;
  if (delta) frame = deltas_[r].wrap(std::move(frame), is_long);
  rate_.take(frame.size(), state_.now);
  for (SenderSource& other : state_.sources)
    if (other.priority > state_.sources[b.stream->source].priority) other.lead -= std::min(other.lead, b.size);
  return frame;
}

/// Returns true if so little is sent that compression costs nothing to speak of. The rate of such a link is unknown,
/// and its bytes may be paid for.
bool SenderFlow::is_trickle(size_t bytes) {
  if (trickle_.excess(state_.now) > RateBucket::kBurst) return false;
  trickle_.take(std::max(bytes, kTrickleCostMin), kTrickleRate, state_.now);
  return true;
}

/// Returns the compressed bytes of the batch; empty: send it uncompressed.
Slice SenderFlow::compressed(const OutboundBatch& b, const Slice& packed, SenderPeer& peer, bool trickle) {
  if (state_.options.compress == Compress::none) return {};
  if (state_.options.compress == Compress::automatic && !trickle) {
    // Compress only if the link is the bottleneck: it is slow, and batches are waiting for it.
    if (peer.in_flight_bytes == b.size || peer.pace.rate() >= kWorthCompressing) return {};
    if (peer.plain_left > 0) {
      --peer.plain_left;
      return {};
    }
  }
  Slice compact = compressor_.compress(packed.view());
  if (compact.size() > packed.size() / 10 * 9) {
    peer.plain_left = kPlainAfterVain;
    return {};
  }
  return compact;
}

bool SenderFlow::has_credit(const SenderPeer& peer) const {
  return peer.sent + state_.options.frame_min <= peer.credit;
}

void SenderFlow::cut_to_fit(OutboundBatch& b, ReceiverIndex r) {
  const SenderPeer& peer = state_.peers[r];
  const size_t most = b.stream->use[r].doubtful() ? kProbeBytes : peer.pace.batch_max();
  const uint64_t left = std::min<uint64_t>(peer.credit - peer.sent, most + kFrameHead);
  if (b.size + kFrameHead <= left || b.stream->batches.size() >= kSpanMax) return;
  auto at = cut_point(b.packed, b.first, b.last, left - std::min<uint64_t>(left, kFrameHead));
  // A probe whose first event is longer must not become the whole batch.
  for (size_t more = 2 * most; !at && most == kProbeBytes && more < b.size; more *= 2)
    at = cut_point(b.packed, b.first, b.last, more);
  if (!at) return;
  std::vector<OutboundBatch> pieces;
  uint64_t events = 0;
  for (const auto& [first, last] : {std::pair(b.first, *at), std::pair(*at, b.last)}) {
    auto part = cut_packed(b.packed, b.first, b.last, first, last);
    if (!part) return;
    OutboundBatch& piece = pieces.emplace_back();
    piece.first = first;
    piece.last = last;
    piece.events = part->events;
    piece.packed = std::move(part->packed);
    piece.owner = b.owner;
    piece.owned_at = b.owned_at;
    piece.partitions = b.partitions;  // both pieces get all partitions, which fences more than necessary
    if (b.rejected_events) piece.rejected_events = SenderWindow::refused_events(*b.stream, piece);
    events += piece.events;
  }
  if (events != b.events) return;
  window_.replace(b, std::move(pieces));
}

void SenderFlow::send_need(ReceiverIndex r) {
  SenderPeer& peer = state_.peers[r];
  if (std::exchange(peer.need_sent, true)) return;
  state_.send(r, Need{peer.sent});
}

void SenderFlow::on_credit(ReceiverIndex r, const Credit& credit) {
  SenderPeer& peer = state_.peers[r];
  if (credit.bytes <= peer.credit) return;
  peer.credit = credit.bytes;
  peer.need_sent = false;
  const uint64_t answered = peer.sent - std::min<uint64_t>(peer.sent, peer.in_flight_bytes);
  peer.allowance = peer.credit - std::min(peer.credit, answered);
}

uint64_t SenderFlow::working_weight() const {
  if (!state_.options.round_robin) return 0;
  uint64_t weights = 0;
  for (const SenderPeer& peer : state_.peers)
    if (peer.state == ReceiverState::ready && (peer.sent < peer.credit || !peer.in_flight.empty()))
      weights += peer.options.weight;
  return weights;
}

/// Returns the maximum of unacknowledged bytes to the receiver. Bytes that wait for a slow link delay all later ones,
/// so a link gets only as many as it transmits in a short time (pace.h). With several that take turns, each has at
/// most its weighted share of the window.
size_t SenderFlow::flight_max(const SenderPeer& peer, uint64_t weights) const {
  const size_t share = state_.options.hash || weights == 0
                           ? state_.options.window_bytes
                           : state_.options.window_bytes * peer.options.weight / weights;
  const size_t most = peer.pace.flight_bytes();
  if (most >= share) return share;
  return !peer.in_flight.empty() && peer.pace.pause(state_.now) ? 0 : most;
}

bool SenderFlow::has_room(const SenderPeer& peer, uint64_t weights) const {
  if (peer.state != ReceiverState::ready || !has_credit(peer)) return false;
  return peer.in_flight.empty() || peer.in_flight_bytes < flight_max(peer, weights);
}

size_t SenderFlow::next_batch_bytes() const {
  size_t bytes = Pace::kBatchMax;
  for (const SenderPeer& peer : state_.peers)
    if (peer.state == ReceiverState::ready)
      bytes = std::min({bytes, peer.pace.batch_bytes(), std::max<size_t>(Pace::kBatchMin, peer.allowance / 8 * 7)});
  if (rate_.rate()) bytes = std::min<size_t>(bytes, std::max<size_t>(Pace::kBatchMin, *rate_.rate() / 4));
  return bytes;
}

size_t SenderFlow::total_room() const {
  if (!state_.any_ready()) return 0;
  const size_t window = state_.options.window_bytes;
  // Lines that wait for a lost receiver must leave room for newer ones.
  size_t aside = parking_.parked();
  for (const SenderPeer& peer : state_.peers)
    if (peer.uncertain > 0 && peer.loss.expired != SenderPeer::Expired::all && !state_.options.hash)
      aside += peer.loss.charge;
  const size_t used = window_.charged() - std::min({aside, window, window_.charged()});
  // Batches that cannot be sent at once would delay the events that are pulled after them.
  size_t flight = 0, ahead = schedule_.waiting();
  const uint64_t weights = working_weight();
  for (const SenderPeer& peer : state_.peers) {
    if (peer.state != ReceiverState::ready) continue;
    flight += flight_max(peer, weights);
    ahead += peer.in_flight_bytes;
  }
  flight = std::min(flight, window);
  const size_t room = std::min(window - std::min(used, window), flight - std::min(ahead, flight));
  // Avoids many small batches.
  return room >= std::min<size_t>(flight / 4, 64 * 1024) ? room : 0;
}

size_t SenderFlow::room_of(SourceIndex source) const {
  const SenderSource& s = state_.sources[source];
  if (s.parked >= state_.options.window_bytes / 2 || s.stretched > 0) return 0;
  const size_t room = total_room();
  if (room > 0 || s.priority == 0 || !state_.any_ready()) return room;
  const size_t batch = std::min(next_batch_bytes(), state_.options.window_bytes / 8);
  return s.lead < batch && window_.charged() + batch <= 2 * state_.options.window_bytes ? batch : 0;
}

}  // namespace ph::link
