// SenderDispatch: sends pending batches. Streams take turns. A batch goes to the connection of its key, or with a hash
// to its owner. Other batches go to the next receiver in turn that can take them.
#pragma once

#include <optional>
#include <vector>

#include "core/link/sender_affinity.h"
#include "core/link/sender_hash.h"
#include "core/link/sender_order.h"
#include "core/link/sender_pace.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"
#include "core/link/sender_strict.h"
#include "core/link/sender_window.h"

namespace ph::link {

class SenderDispatch {
 public:
  SenderDispatch(SenderState& state, SenderPartitions& partitions, SenderRangeOwners& range_owners,
                 SenderSchedule& schedule, SenderWindow& window, SenderFlow& flow, SenderOrder& order)
      : state_(state),
        partitions_(partitions),
        range_owners_(range_owners),
        schedule_(schedule),
        window_(window),
        flow_(flow),
        order_(order) {}

  /// Begins the wait for the receivers that an earlier run has used.
  void await_resumes();
  /// Ends that wait after resume_timeout, and the wait of keys for their receiver.
  void check_waits();
  /// Returns the next time at which waiting batches may be sent without an input.
  Instant dispatch_due() const;
  void pump();
  SenderAffinity& affinity() { return affinity_; }

 private:
  enum class Pick : uint8_t { found, stream_waits, receivers_full };
  bool waits_for_resume(const SenderQueue& s) const;
  bool pump_in_turns(SenderQueue& s);
  bool pump_keyed(SenderQueue& s, OutboundBatch& b, OrderKey key);
  Pick pick(SenderQueue& s, ReceiverIndex& chosen);
  void request_use(SenderQueue& s, ReceiverIndex r);
  std::optional<ReceiverIndex> next_turn(const std::vector<ReceiverIndex>& candidates);
  bool pump_hashed(SenderQueue& s);
  void find_owners(SenderQueue& s);
  uint32_t copies(const OutboundBatch& b) const;
  bool count_copies(SenderQueue& s, const OutboundBatch& next);
  void launch(OutboundBatch& b, ReceiverIndex r);

  SenderState& state_;
  SenderPartitions& partitions_;
  SenderRangeOwners& range_owners_;
  SenderSchedule& schedule_;
  SenderWindow& window_;
  SenderFlow& flow_;
  SenderOrder& order_;
  SenderAffinity affinity_{state_, flow_};
  Instant resume_until_{};
  bool resume_over_ = false;
  uint64_t next_flight_ = 1;
};

}  // namespace ph::link
