#include "service/link/staging_shares.h"

#include "base/log.h"

namespace ph::relay {

void StagingShares::add(const std::string& peer, uint64_t sequence, uint64_t bytes) {
  const auto share = shares_.try_emplace(peer).first;
  if (!peers_.emplace(sequence, share).second) return;
  share->second.sequences.insert(sequence);
  share->second.bytes += bytes;
}

void StagingShares::remove(uint64_t sequence) {
  const auto found = peers_.find(sequence);
  if (found == peers_.end()) return;
  const auto share = found->second;
  peers_.erase(found);
  share->second.sequences.erase(sequence);
  if (share->second.sequences.empty()) shares_.erase(share);
}

bool StagingShares::full(const std::string& peer) {
  const auto found = shares_.find(peer);
  if (found == shares_.end()) return false;
  Share& share = found->second;
  if (!used_up(share)) return false;
  if (loop_.now() >= share.log_at) {
    share.log_at = loop_.now() + kLogInterval;
    log_warn("peer_staging_full", {{"peer", peer}, {"batches", share.sequences.size()}, {"bytes", share.bytes}});
  }
  return true;
}

bool StagingShares::used_up(Share& share) const {
  if (share.sequences.size() >= batches_each_) return true;
  if (log_.stats().bytes < bytes_each_) return false;
  if (loop_.now() >= share.measure_at) {
    share.measure_at = loop_.now() + kMeasureInterval;
    share.bytes = measure(share);
  }
  return share.bytes >= bytes_each_;
}

uint64_t StagingShares::measure(const Share& share) const {
  uint64_t bytes = 0, before = 0, of_segment = 0;
  for (const uint64_t sequence : share.sequences) {
    // A segment that also holds the previous batch is counted already.
    if (of_segment > 0 && log_.bytes_in(before, sequence + 1) == of_segment) continue;
    before = sequence;
    of_segment = log_.bytes_in(sequence, sequence + 1);
    bytes += of_segment;
  }
  return bytes;
}

}  // namespace ph::relay
