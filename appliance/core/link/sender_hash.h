// SenderPartitions: distribution by a hash of each event. A batch is cut into runs with one owner each. A run waits
// only for its owner, so runs of other owners can pass it.
//
// Order of a key within its stream:
// - Runs of one owner with a common partition are sent in ascending order on one connection.
// - A partition with unacknowledged runs at one receiver is fenced: its events go to no other receiver. A run leaves
//   the fence when it is acknowledged, or when it must be sent again because its receiver answered RESUME or was lost
//   for resume_timeout. It is then sent before all later runs.
#pragma once

#include <memory>
#include <set>
#include <vector>

#include "core/link/sender_state.h"

namespace ph::link {

class SenderPartitions {
 public:
  explicit SenderPartitions(SenderState& state);

  /// Returns a number that increases when partitions get other owners.
  uint64_t epoch() const { return owners_epoch_; }
  /// Cuts a batch into runs with one owner each.
  std::vector<Run> runs_of(const SenderBatch& batch) const;
  /// Cuts a pending run again: by the present owners, and between fenced and other partitions.
  std::vector<Run> runs_apart(const OutboundBatch& b) const;
  /// Returns true if the recorded owner of a pending run is still valid. Updates it first if all its partitions moved
  /// to one owner.
  bool fits_owner(const SenderQueue& s, OutboundBatch& b) const;
  void fence(OutboundBatch& b, ReceiverIndex r);
  /// Returns true if the run was fenced. Other runs of its stream may then be sent.
  bool remove_fence(OutboundBatch& b);
  /// Updates the present receivers: one that is lost for resume_timeout loses its partitions until it returns.
  /// Returns true if the owners have changed.
  bool watch_presence();
  /// Returns the owner's first run that may be sent now. Runs without a common key may pass a fenced one.
  static OutboundBatch* next_run(SenderQueue& s, ReceiverIndex r, const std::set<uint64_t>& runs);

 private:
  static bool fenced_off(const SenderQueue& s, const OutboundBatch& b, ReceiverIndex r);
  bool fenced_apart(const SenderQueue& s, uint16_t partition) const;

  SenderState& state_;
  std::unique_ptr<KeyFinder> keys_;  // null without a hash
  std::unique_ptr<Owners> owners_;
  uint64_t owners_epoch_ = 1;
};

}  // namespace ph::link
