#include "core/link/sender_strict.h"

#include <algorithm>
#include <utility>

#include "core/link/packed.h"

namespace ph::link {

void SenderRangeOwners::load_range_owners(SenderQueue& s, const SenderStream& stream) {
  if (stream.published > s.settled) s.acked.add(s.settled, stream.published);
  for (const SenderOwned& o : stream.owned) {
    if (o.last <= std::max(s.settled, stream.published)) continue;
    if (o.given_up) {
      s.given_up.add(o.first, o.last);
      continue;
    }
    RangeOwner range_owner{.last = o.last, .address = o.receiver, .attempt = o.attempt, .durable = true};
    for (size_t r = 0; r < state_.peers.size() && range_owner.receiver == kNoReceiver; ++r)
      if (state_.peers[r].options.address == o.receiver) range_owner.receiver = r;
    s.range_owners.emplace(o.first, range_owner);
  }
}

void SenderRangeOwners::start_waiting() {
  started_at_ = state_.now;
}

std::vector<SenderBatch> SenderRangeOwners::parts_by_range_owner(const SenderQueue& s, SenderBatch&& batch) {
  std::vector<SenderBatch> parts;
  uint64_t at = batch.first, events = 0;
  auto add = [&](uint64_t last) {
    if (at >= last) return true;
    auto part = cut_packed(batch.packed, batch.first, batch.last, at, last);
    if (!part) return false;
    events += part->events;
    parts.push_back({batch.stream, at, last, part->events, std::move(part->packed)});
    at = last;
    return true;
  };
  bool cut = true;
  auto it = s.range_owners.upper_bound(batch.first);
  if (it != s.range_owners.begin()) --it;
  for (; cut && it != s.range_owners.end() && it->first < batch.last; ++it)
    cut = add(it->first) && add(std::min(it->second.last, batch.last));
  if (parts.empty() || !cut || !add(batch.last) || events != batch.events) {
    parts.clear();
    parts.push_back(std::move(batch));
  }
  return parts;
}

uint64_t SenderRangeOwners::attempt_of(const OutboundBatch& b) const {
  return state_.options.strict ? attempt_base_ + b.flight : 0;
}

void SenderRangeOwners::staged(ReceiverIndex r, SenderQueue& s, uint64_t attempt) {
  SenderPeer& peer = state_.peers[r];
  auto it = peer.in_flight.find(attempt - attempt_base_);
  // another receiver has it
  if (it == peer.in_flight.end() || it->second->stream != &s) return discard(r, s.id, attempt);
  const OutboundBatch& b = *it->second;
  if (publishes(b, r)) return;
  PH_ASSERT(!has_range_owner(s, b.first, b.last), "a range is sent to nobody while it has a publisher");
  s.range_owners.emplace(b.first, RangeOwner{.last = b.last, .receiver = r, .attempt = attempt});
  state_.effects.emplace_back(effect::Own{s.source, s.id, r, b.first, b.last, attempt});
}

bool SenderRangeOwners::recorded(StreamId stream, uint64_t first, uint64_t attempt) {
  SenderQueue* s = state_.find(stream);
  if (!s) return false;
  auto it = s->range_owners.find(first);
  if (it == s->range_owners.end() || it->second.attempt != attempt) return false;
  it->second.durable = true;
  if (state_.peers[it->second.receiver].state == ReceiverState::ready) publish(*s, it->second);
  return true;
}

void SenderRangeOwners::publish(SenderQueue& s, RangeOwner& range_owner) {
  if (range_owner.decision_sent) return;
  range_owner.decision_sent = true;
  SenderPeer& peer = state_.peers[range_owner.receiver];
  if (peer.owed++ == 0) peer.progress_at = state_.now;
  decisions_[{range_owner.receiver, s.id}].publish.push_back(range_owner.attempt);
}

void SenderRangeOwners::discard(ReceiverIndex r, StreamId stream, uint64_t attempt) {
  decisions_[{r, stream}].discard.push_back(attempt);
}

void SenderRangeOwners::flush_decisions() {
  for (auto& [to, decide] : std::exchange(decisions_, {})) {
    const auto& [r, stream] = to;
    const ReceiverState state = state_.peers[r].state;
    if (state != ReceiverState::ready && state != ReceiverState::resuming) continue;
    decide.stream = stream;
    state_.send(r, decide);
  }
}

void SenderRangeOwners::publish_owned(ReceiverIndex r) {
  for (auto& [id, s] : state_.streams)
    for (auto& [first, range_owner] : s.range_owners)
      if (range_owner.receiver == r && range_owner.durable) publish(s, range_owner);
}

std::map<uint64_t, RangeOwner>::iterator SenderRangeOwners::remove_range_owner(
    SenderQueue& s, std::map<uint64_t, RangeOwner>::iterator it) {
  if (it->second.decision_sent) --state_.peers[it->second.receiver].owed;
  return s.range_owners.erase(it);
}

void SenderRangeOwners::remove_range_owners(SenderQueue& s) {
  for (auto it = s.range_owners.begin(); it != s.range_owners.end();) it = remove_range_owner(s, it);
  s.waiting.clear();
  s.given_up.clear();
}

bool SenderRangeOwners::has_range_owner(const SenderQueue& s, uint64_t first, uint64_t last) {
  auto it = s.range_owners.lower_bound(last);
  return it != s.range_owners.begin() && std::prev(it)->second.last > first;
}

bool SenderRangeOwners::publishes(const OutboundBatch& b, ReceiverIndex r) {
  auto it = b.stream->range_owners.find(b.first);
  return it != b.stream->range_owners.end() && it->second.receiver == r;
}

void SenderRangeOwners::settle_range_owners(SenderQueue& s) {
  for (auto it = s.range_owners.begin(); it != s.range_owners.end();) {
    const uint64_t first = std::max(it->first, s.settled);
    const bool over = first >= it->second.last || s.acked.contains(first, it->second.last);
    it = over ? remove_range_owner(s, it) : std::next(it);
  }
}

void SenderRangeOwners::resume_owned(ReceiverIndex r, SenderQueue& s, const Resumed::Stream& reported) {
  ReceiverProgress& use = s.use[r];
  for (const Resumed::Staged& staged : reported.staged) {
    auto range_owner = std::find_if(s.range_owners.begin(), s.range_owners.end(),
                                    [&](const auto& o) { return o.second.attempt == staged.attempt; });
    if (range_owner != s.range_owners.end()) {
      // One node may have several addresses, or a new one.
      if (range_owner->second.receiver == kNoReceiver) range_owner->second.receiver = r;
      use.known_below = std::max(use.known_below, range_owner->second.last);
      continue;
    }
    const bool in_flight = std::any_of(state_.peers.begin(), state_.peers.end(), [&](const SenderPeer& peer) {
      auto it = peer.in_flight.find(staged.attempt - attempt_base_);
      return it != peer.in_flight.end() && it->second->stream == &s;
    });
    if (!in_flight) discard(r, s.id, staged.attempt);
  }
  // The receiver neither published nor staged these ranges, and will not publish them later.
  for (auto it = s.range_owners.begin(); it != s.range_owners.end();) {
    const bool has = std::any_of(reported.staged.begin(), reported.staged.end(),
                                 [&](const auto& staged) { return staged.attempt == it->second.attempt; });
    it = it->second.receiver == r && !has ? remove_range_owner(s, it) : std::next(it);
  }
}

void SenderRangeOwners::lose_range_owners(ReceiverIndex r) {
  for (auto& [id, s] : state_.streams)
    for (auto& [first, range_owner] : s.range_owners)
      if (range_owner.receiver == r) range_owner.decision_sent = false;
  state_.peers[r].owed = 0;
  std::erase_if(decisions_, [r](const auto& d) { return d.first.first == r; });
}

bool SenderRangeOwners::is_away(ReceiverIndex r) const {
  return state_.peers[r].state == ReceiverState::idle || state_.peers[r].state == ReceiverState::connecting;
}

/// Stops waiting for these owners. Their ranges may go elsewhere after they are counted.
uint64_t SenderRangeOwners::give_up_if(const std::function<bool(const RangeOwner&)>& gone, const Freed& freed) {
  uint64_t count = 0;
  for (auto& [id, s] : state_.streams) {
    bool any = false;
    for (auto it = s.range_owners.begin(); it != s.range_owners.end();) {
      if (!gone(it->second)) {
        ++it;
        continue;
      }
      s.given_up.add(it->first, it->second.last);
      it = remove_range_owner(s, it);
      ++count;
      any = true;
    }
    if (any) freed(s);
  }
  given_up_batches_ += count;
  return count;
}

void SenderRangeOwners::give_up_overdue(const Freed& freed) {
  if (state_.options.strict_give_up == Duration::max()) return;
  give_up_if(
      [&](const RangeOwner& range_owner) {
        const ReceiverIndex r = range_owner.receiver;
        if (r == kNoReceiver) return state_.now - started_at_ >= state_.options.strict_give_up;
        return is_away(r) && state_.now - state_.peers[r].away_since >= state_.options.strict_give_up;
      },
      freed);
}

uint64_t SenderRangeOwners::give_up_at(const std::string& address, const Freed& freed) {
  return give_up_if(
      [&](const RangeOwner& range_owner) {
        const ReceiverIndex r = range_owner.receiver;
        return r == kNoReceiver ? range_owner.address == address
                                : state_.peers[r].options.address == address && is_away(r);
      },
      freed);
}

std::vector<AwayOwner> SenderRangeOwners::list_away() const {
  if (!state_.options.strict) return {};
  std::map<std::string, AwayOwner> by_address;
  for (const auto& [id, s] : state_.streams)
    for (const auto& [first, range_owner] : s.range_owners) {
      const ReceiverIndex r = range_owner.receiver;
      if (r != kNoReceiver && !is_away(r)) continue;
      const std::string& address = r == kNoReceiver ? range_owner.address : state_.peers[r].options.address;
      AwayOwner& owner = by_address[address];
      owner.address = address;
      owner.configured = r != kNoReceiver;
      ++owner.batches;
      if (owner.streams.size() < kAwayStreamsShown && (owner.streams.empty() || owner.streams.back() != id))
        owner.streams.push_back(id);
    }
  std::vector<AwayOwner> out;
  for (auto& [address, owner] : by_address) out.push_back(std::move(owner));
  return out;
}

uint64_t SenderRangeOwners::count_stranded() const {
  if (!state_.options.strict) return 0;
  uint64_t sum = 0;
  for (const auto& [id, s] : state_.streams)
    sum += static_cast<uint64_t>(std::count_if(s.range_owners.begin(), s.range_owners.end(),
                                               [](const auto& o) { return o.second.receiver == kNoReceiver; }));
  return sum;
}

}  // namespace ph::link
