// SenderOrder: keeps the order of a key across the streams of a source (docs/balance.md).
//
// Each file of a log is a stream, and streams take turns. After an outage, the last batches of a rotated file and the
// first ones of the next file are pending together, and would leave alternately. So a batch waits while the previous
// stream of its key has a pending batch that was offered earlier. It never waits for a later batch, so no cycle arises.
#pragma once

#include <map>
#include <utility>

#include "core/link/order_key.h"
#include "core/link/sender_schedule.h"
#include "core/link/sender_state.h"

namespace ph::link {

class SenderOrder {
 public:
  SenderOrder(SenderState& state, SenderSchedule& schedule) : state_(state), schedule_(schedule) {}

  /// Call it after the window has added the batch that begins at `first`.
  void offered(SenderQueue& s, uint64_t first, const Slice& packed);
  /// Returns true if the batch must wait for another stream. The schedule activates its stream again.
  bool defers(const OutboundBatch& b);

 private:
  SenderState& state_;
  SenderSchedule& schedule_;
  std::map<std::pair<SourceIndex, OrderKey>, StreamId> latest_;  // at most kPartitions + 1 for each source
  uint64_t serial_ = 0;
};

}  // namespace ph::link
