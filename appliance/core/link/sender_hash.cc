#include "core/link/sender_hash.h"

#include <algorithm>
#include <utility>

namespace ph::link {

SenderPartitions::SenderPartitions(SenderState& state) : state_(state) {
  if (!state.options.hash) return;
  std::vector<Owners::Place> places;
  for (const auto& r : state.options.receivers) places.push_back({r.address, std::max<uint32_t>(1, r.weight)});
  keys_ = std::make_unique<KeyFinder>(*state.options.hash);
  owners_ = std::make_unique<Owners>(std::move(places), state.options.connections);
}

std::vector<Run> SenderPartitions::runs_of(const SenderBatch& batch) const {
  return runs_by_owner(batch.packed, batch.first, batch.last, batch.events, *keys_, *owners_);
}

std::vector<Run> SenderPartitions::runs_apart(const OutboundBatch& b) const {
  const auto apart = [&](uint16_t partition) { return fenced_apart(*b.stream, partition); };
  return runs_by_owner(b.packed, b.first, b.last, b.events, *keys_, *owners_, apart);
}

bool SenderPartitions::fits_owner(const SenderQueue& s, OutboundBatch& b) const {
  if (b.owned_at == owners_epoch_) return true;
  if (b.owned_at == 0 || b.partitions.empty()) return false;
  size_t owner = owners_->of(b.partitions.front());
  const bool apart = fenced_apart(s, b.partitions.front());
  for (uint16_t p : b.partitions)
    if (owners_->of(p) != owner || fenced_apart(s, p) != apart) return false;
  b.owner = owner;
  b.owned_at = owners_epoch_;
  return true;
}

bool SenderPartitions::fenced_off(const SenderQueue& s, const OutboundBatch& b, ReceiverIndex r) {
  if (s.fences.empty()) return false;
  return std::any_of(b.partitions.begin(), b.partitions.end(), [&](uint16_t p) {
    auto fence = s.fences.find(p);
    return fence != s.fences.end() && fence->second.at != r;
  });
}

void SenderPartitions::fence(OutboundBatch& b, ReceiverIndex r) {
  if (!keys_) return;
  for (uint16_t p : b.partitions) {
    SenderQueue::Fence& fence = b.stream->fences[p];
    fence.at = r;
    ++fence.runs;
  }
  b.fenced = true;
}

bool SenderPartitions::remove_fence(OutboundBatch& b) {
  if (!b.fenced) return false;
  b.fenced = false;
  for (uint16_t p : b.partitions) {
    auto fence = b.stream->fences.find(p);
    if (fence != b.stream->fences.end() && --fence->second.runs == 0) b.stream->fences.erase(fence);
  }
  return true;
}

bool SenderPartitions::watch_presence() {
  if (!keys_) return false;
  bool changed = false;
  std::vector<bool> present;
  for (SenderPeer& peer : state_.peers) {
    bool there = peer.state == ReceiverState::ready;
    bool keyless = !there && (peer.keyless || state_.now - peer.away_since >= state_.options.resume_timeout);
    changed |= std::exchange(peer.keyless, keyless) != keyless;
    present.push_back(!keyless);
  }
  if (!changed || !owners_->set_present(present)) return false;
  ++owners_epoch_;
  return true;
}

/// Returns true if events of the partition must wait for another receiver than their owner. Only with strict; otherwise
/// such a fence ends soon.
bool SenderPartitions::fenced_apart(const SenderQueue& s, uint16_t partition) const {
  if (!state_.options.strict) return false;
  auto fence = s.fences.find(partition);
  return fence != s.fences.end() && fence->second.at != owners_->of(partition);
}

OutboundBatch* SenderPartitions::next_run(SenderQueue& s, ReceiverIndex r, const std::set<uint64_t>& runs) {
  std::set<uint16_t> passed;
  for (uint64_t first : runs) {
    OutboundBatch& b = s.batches.at(first);
    if (b.ordinal - s.batches.begin()->second.ordinal >= kSpanMax) return nullptr;
    const bool behind =
        std::any_of(b.partitions.begin(), b.partitions.end(), [&passed](uint16_t p) { return passed.contains(p); });
    if (!behind && !fenced_off(s, b, r)) return &b;
    passed.insert(b.partitions.begin(), b.partitions.end());
  }
  return nullptr;
}

}  // namespace ph::link
