#include "core/link/sender_order.h"

namespace ph::link {

void SenderOrder::offered(SenderQueue& s, uint64_t first, const Slice& packed) {
  BatchOrder order{.serial = ++serial_};
  std::optional<OrderKey> previous;
  for (Reader in(packed.view()); in.ok() && !in.at_end();) {
    in.varint();
    const auto key = order_key(in.sized());
    if (!key || std::exchange(previous, key) == key) continue;
    StreamId& latest = latest_.try_emplace({s.source, *key}, s.id).first->second;
    if (latest != s.id) order.after = std::exchange(latest, s.id);
  }
  for (auto it = s.batches.lower_bound(first); it != s.batches.end(); ++it) it->second.order = order;
}

/// A stream that all receivers hold delays no other one, because its hold can last for ever.
bool SenderOrder::defers(const OutboundBatch& b) {
  SenderQueue* const before = b.order.after ? state_.find(*b.order.after) : nullptr;
  if (!before || before->pending.empty() ||
      before->batches.at(*before->pending.begin()).order.serial >= b.order.serial || !schedule_.has_taker(*before))
    return false;
  schedule_.follow(*before, b.stream->id);
  schedule_.count_waiting(*b.stream, before->waiting_counts);
  return true;
}

}  // namespace ph::link
