#include "core/link/sender_affinity.h"

#include <algorithm>
#include <ranges>
#include <tuple>
#include <utility>

#include "codec/event/block.h"
#include "core/link/packed.h"

namespace ph::link {
namespace {

/// After a start or an outage of the network, the connections to all working receivers open within this time.
constexpr Duration kConnectionsOpen = 2s;
/// A receiver that has refused lines may do so again, and each attempt delays them by resume_timeout.
constexpr Duration kStayAfterRefusal = 10min;
// A busy log always has lines on their way. So that it can return, it pauses for at most this time in each interval.
constexpr Duration kReturnPause = 2s;
constexpr Duration kReturnInterval = 1min;
constexpr Duration kReturnPoll = 100ms;

bool accepts_now(const SenderState& state, const SenderQueue& s, ReceiverIndex r) {
  return state.peers[r].state == ReceiverState::ready && s.use[r].held == nullptr;
}

/// A receiver with a failing disk releases a stream again and again, without storing any of it.
bool works_for(const SenderState& state, const SenderQueue& s, ReceiverIndex r) {
  return accepts_now(state, s, r) && !s.use[r].doubtful();
}

}  // namespace

SenderAffinity::SenderAffinity(SenderState& state, const SenderFlow& flow) : state_(state), flow_(flow) {
  if (state.peers.size() < 2 || state.options.hash) return;
  std::vector<Owners::Place> places;
  places.reserve(state.options.receivers.size());
  for (const auto& r : state.options.receivers) places.push_back({r.address, std::max<uint32_t>(1, r.weight)});
  spare_owners_ = homes_.emplace(std::move(places), state.options.connections);
  load_moved_keys();
}

/// A log has failed over from relay A to relay B, and both have a backlog of it. After a restart, their answers do not
/// show which one has its latest lines. At A, its home, new lines would overtake those at B.
void SenderAffinity::load_moved_keys() {
  for (const auto& [key, address] : std::exchange(state_.options.moved_keys, {})) {
    std::vector<bool> among;
    among.reserve(state_.peers.size());
    for (const SenderPeer& peer : state_.peers) among.push_back(peer.options.address == address);
    if (key < kPartitions && std::ranges::count(among, true) > 0 && !among[homes_->of(key)])
      moved_[key] = {.receiver = owners_among(among).of(key), .follows_earlier = true};
    else
      moved_changed_ = true;
  }
}

std::optional<MovedKeys> SenderAffinity::take_moved_keys() {
  if (!std::exchange(moved_changed_, false)) return std::nullopt;
  MovedKeys out;
  for (const auto& [key, moved] : moved_) out[key] = state_.peers[moved.receiver].options.address;
  return out;
}

std::optional<OrderKey> SenderAffinity::key_of(const OutboundBatch& b) const {
  if (!homes_) return std::nullopt;
  if (!state_.options.round_robin) return first_order_key(b.packed);
  return has_message(b.packed) ? std::optional(kMessagesKey) : std::nullopt;
}

ReceiverIndex SenderAffinity::receiver_for(const OutboundBatch& b, OrderKey key) {
  const ReceiverIndex r = key == kMessagesKey ? for_messages(*b.stream) : for_lines(b, key);
  return r != kNoReceiver && accepts_now(state_, *b.stream, r) ? r : kNoReceiver;
}

/// Lines share no piece with messages, because they are resent at different times.
std::vector<OutboundBatch> SenderAffinity::pieces_of(const OutboundBatch& b, OrderKey first_key) {
  if (state_.options.round_robin) return {};
  struct Cut {
    uint64_t position;
    size_t offset;
  };
  std::vector<Cut> cuts;
  OrderKey key = first_key;
  ReceiverIndex receiver = receiver_for(b, key);
  size_t offset = 0;
  for_each_block(b.packed, b.first, b.last, [&](uint64_t first, uint64_t, const Slice& block) {
    const size_t entry = std::exchange(offset, static_cast<size_t>(block.data() - b.packed.data()) + block.size());
    const OrderKey before = std::exchange(key, order_key(block.view()).value_or(key));
    if (key == before) return;
    const ReceiverIndex previous = std::exchange(receiver, receiver_for(b, key));
    if (receiver != previous || key == kMessagesKey || before == kMessagesKey) cuts.push_back({first, entry});
  });
  if (cuts.empty()) return {};
  cuts.push_back({b.last, b.packed.size()});
  std::vector<OutboundBatch> pieces;
  Cut from{b.first, 0};
  uint64_t left = b.events;
  for (const Cut& to : cuts) {
    OutboundBatch& piece = pieces.emplace_back();
    piece.first = from.position;
    piece.last = to.position;
    piece.packed = b.packed.sub(from.offset, to.offset - from.offset);
    for_each_block(piece.packed, piece.first, piece.last, [&piece](uint64_t, uint64_t, const Slice& block) {
      const auto head = event::decode_header(block.view());
      if (head && !head->gap) piece.events += head->events;
    });
    piece.events = to.position == b.last ? left : std::min(piece.events, left);
    left -= piece.events;
    if (b.rejected_events > 0) piece.rejected_events = SenderWindow::refused_events(*b.stream, piece);
    from = to;
  }
  return pieces;
}

void SenderAffinity::sent(const OutboundBatch& b) {
  if (moved_.empty()) return;
  const SenderQueue& s = *b.stream;
  for_each_block(b.packed, b.first, b.last, [&](uint64_t, uint64_t, const Slice& block) {
    const auto moved = moved_.find(order_key(block.view()).value_or(kMessagesKey));
    if (moved == moved_.end()) return;
    moved->second.end = moved->second.stream == s.id ? std::max(moved->second.end, b.last) : b.last;
    moved->second.stream = s.id;
  });
}

bool SenderAffinity::has_come(Instant at) {
  if (state_.now < at) due_ = std::min(due_, at);
  return state_.now >= at;
}

bool SenderAffinity::take_due() {
  if (state_.now < due_) return false;
  due_ = Instant::max();
  return true;
}

// --- failover

/// Returns the connections that could take the stream instead of `failed`. A doubtful one is better than none, and only
/// a probe can show that it has recovered.
std::vector<bool> SenderAffinity::spares(const SenderQueue& s, ReceiverIndex failed) const {
  std::vector<bool> out(state_.peers.size());
  for (size_t r = 0; r < out.size(); ++r) out[r] = r != failed && works_for(state_, s, r);
  if (std::ranges::find(out, true) == out.end() && !accepts_now(state_, s, failed))
    for (size_t r = 0; r < out.size(); ++r) out[r] = accepts_now(state_, s, r);
  return out;
}

const Owners& SenderAffinity::owners_among(const std::vector<bool>& among) {
  if (among != spare_connections_) {
    spare_owners_->set_present(among);
    spare_connections_ = among;
  }
  return *spare_owners_;
}

/// A reload closes all connections of a receiver for a second. If its lines moved at once, they would overtake its
/// backlog, although nothing has failed. Without a backlog, there is no reason to wait.
void SenderAffinity::said_goodbye(ReceiverIndex r) {
  const auto has_backlog = [r](const SenderQueue& s) {
    return s.far < std::max(s.use[r].sent_below, s.use[r].highest);
  };
  if (homes_ && state_.peers[r].state == ReceiverState::ready &&
      std::ranges::any_of(state_.streams | std::views::values, has_backlog))
    keeps_lines_until_[r] = state_.now + state_.options.resume_timeout;
}

/// Returns true if events of the stream should leave the receiver for a spare one. `away_max` is their wait for a lost
/// connection. A pause of a moment moves nothing. Neither does an outage of this node's own network, after which the
/// connections open one after the other.
bool SenderAffinity::has_failed(SenderQueue& s, ReceiverIndex r, Duration away_max) {
  const SenderPeer& peer = state_.peers[r];
  std::optional<Instant>& stuck_since = s.use[r].stuck_since;
  const bool works = works_for(state_, s, r);
  Instant spare_since = Instant::max();
  if (!works || (peer.in_flight.empty() && !flow_.has_credit(peer))) {
    const std::vector<bool> others = spares(s, r);
    for (size_t other = 0; other < others.size(); ++other)
      if (others[other]) spare_since = std::min(spare_since, state_.peers[other].ready_since);
  }
  if (spare_since == Instant::max()) {
    stuck_since.reset();
    return false;
  }
  if (!stuck_since) stuck_since = state_.now;
  Instant at = *stuck_since + (works ? state_.options.request_timeout : state_.options.resume_timeout);
  if (peer.state != ReceiverState::ready && peer.failures > 0) {
    const Instant opened = spare_since <= peer.away_since ? spare_since : spare_since + kConnectionsOpen;
    at = std::min(at, std::max(peer.away_since + away_max, opened));
  }
  return has_come(at) && !s.use[r].probing;  // later batches would overtake the probe
}

// --- lines

ReceiverIndex SenderAffinity::for_lines(const OutboundBatch& b, OrderKey key) {
  SenderQueue& s = *b.stream;
  const ReceiverIndex home = homes_->of(key);
  follow_earlier_lines(s, key, home);
  ReceiverIndex r = home;
  if (const auto found = moved_.find(key); found != moved_.end()) {
    const Moved& moved = found->second;
    const bool may_return = state_.now >= moved.stays_until && accepts_now(state_, s, home);
    if (may_return && has_arrived(moved) && !(moved.follows_earlier && earlier_.wait())) {
      moved_.erase(found);
      moved_changed_ = true;
      s.use[home].stuck_since.reset();
      return home;
    }
    const bool resent = moved.stream == s.id && b.first < moved.end;  // a pause would wait for this batch itself
    if (may_return && !resent && pauses(s.source)) return kNoReceiver;
    r = moved.receiver;
  }
  const Instant away_since = state_.peers[r].away_since;
  if (!has_failed(s, r, std::max(keeps_lines_until_[r], away_since) - away_since)) return r;
  moved_changed_ = true;
  const ReceiverIndex spare = owners_among(spares(s, r)).of(key);
  const bool refused = state_.peers[r].state == ReceiverState::ready;
  if (spare == home)
    moved_.erase(key);
  else
    moved_[key] = {.receiver = spare, .stays_until = refused ? state_.now + kStayAfterRefusal : state_.now};
  return spare;
}

/// Decides once for each key, when its home has answered or has failed.
void SenderAffinity::follow_earlier_lines(const SenderQueue& s, OrderKey key, ReceiverIndex home) {
  if (!earlier_.wait() || placed_.contains(key)) return;
  const std::vector<bool> holders = earlier_.holders(s);
  const SenderPeer& peer = state_.peers[home];
  if (holders[home] && peer.state != ReceiverState::ready && peer.failures == 0) return;
  placed_.insert(key);
  if (holders[home] || moved_.contains(key)) return;
  moved_[key] = {.receiver = owners_among(holders).of(key), .follows_earlier = true};
  moved_changed_ = true;
}

/// Returns true if no later line can overtake those that the present receiver has got.
bool SenderAffinity::has_arrived(const Moved& moved) {
  const SenderQueue* const s = state_.find(moved.stream);
  return !s || (state_.sources[s->source].wants_far ? s->far : s->settled) >= std::min(moved.end, s->next);
}

/// Returns true while the source's keys that could return wait for their earlier lines.
bool SenderAffinity::pauses(SourceIndex source) {
  Instant& since = paused_at_.try_emplace(source, state_.now).first->second;
  if (state_.now >= since + kReturnInterval) since = state_.now;
  return !has_come(std::min(since + kReturnPause, state_.now + kReturnPoll));
}

// --- messages

/// Moves the messages after resume_timeout, so a relay that only restarts keeps them in order. Earlier batches that the
/// receiver has not answered must become pending first, or later ones would overtake them.
ReceiverIndex SenderAffinity::for_messages(SenderQueue& s) {
  if (!choices_.contains(s.id))
    std::erase_if(choices_, [this](const auto& entry) { return !state_.streams.contains(entry.first); });
  Choice& choice = choices_[s.id];
  if (choice.receiver == kNoReceiver) choose_first(s, choice);
  const ReceiverIndex r = choice.receiver;
  if (r != kNoReceiver && has_failed(s, r, state_.options.resume_timeout) &&
      (s.use[r].uncertain == 0 || state_.peers[r].loss.expired != SenderPeer::Expired::nothing))
    choice.receiver = choose(s, spares(s, r));
  return choice.receiver;
}

/// The streams of one sender go to the same receiver. Their ids are random, so senders spread by the weights.
ReceiverIndex SenderAffinity::choose(const SenderQueue& s, const std::vector<bool>& among) {
  if (latest_ == kNoReceiver || !among[latest_]) latest_ = owners_among(among).of_salt(s.id.value);
  PH_ASSERT(among[latest_], "an owner is one of the present connections");
  return latest_;
}

/// Continues at the receiver that has the source's latest events from an earlier run, also under a former id of the
/// stream, because it may not have passed them on. A new route continues where other events wait. Waits for all first
/// attempts to connect; otherwise every sender would choose its nearest receiver.
void SenderAffinity::choose_first(const SenderQueue& s, Choice& choice) {
  bool opening = false;
  for (size_t r = 0; r < state_.peers.size(); ++r)
    if (const SenderPeer& peer = state_.peers[r]; peer.state != ReceiverState::ready)
      opening = opening || peer.failures == 0 || s.use[r].unasked;
  if (!state_.any_ready()) return;
  if (!choice.waits_since) choice.waits_since = state_.now;
  if (opening && !has_come(*choice.waits_since + kConnectionsOpen)) return;
  const std::vector<bool> holders = earlier_.holders(s);
  std::vector<std::tuple<bool, uint64_t, bool>> ranks;
  for (size_t r = 0; r < state_.peers.size(); ++r)
    ranks.emplace_back(state_.peers[r].state == ReceiverState::ready, state_.sources[s.source].highest[r], holders[r]);
  const auto best = std::ranges::max(ranks);
  std::vector<bool> among;
  for (const auto& rank : ranks) among.push_back(rank == best);
  choice.receiver = choose(s, among);
}

}  // namespace ph::link
