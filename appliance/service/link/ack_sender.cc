#include "service/link/ack_sender.h"

#include <algorithm>
#include <iterator>

namespace ph::relay {

void AckSender::add(StreamId stream, const link::Ack& ack) {
  link::Ack& pending = pending_[stream];
  pending.stream = stream;
  pending.accepted.insert(pending.accepted.end(), ack.accepted.begin(), ack.accepted.end());
  pending.far.insert(pending.far.end(), ack.far.begin(), ack.far.end());
  pending.duplicates += ack.duplicates;
  pending.rejects.insert(pending.rejects.end(), ack.rejects.begin(), ack.rejects.end());
  pending.staged.insert(pending.staged.end(), ack.staged.begin(), ack.staged.end());
}

void AckSender::flush(const NodeId& sender, uint64_t target) {
  for (auto& [stream, ack] : pending_) send(sender, target, ack);
  pending_.clear();
}

/// Rejects come before the accepted ranges that include them, because the sender counts accepted events as delivered
/// unless they are rejected.
void AckSender::send(const NodeId& sender, uint64_t target, link::Ack& ack) {
  const auto in_parts = [&](auto list, size_t left = kEntriesMax) {
    while ((ack.*list).size() > left) {
      link::Ack part;
      part.stream = ack.stream;
      const auto from = (ack.*list).end() - static_cast<std::ptrdiff_t>(std::min((ack.*list).size(), kEntriesMax));
      (part.*list).assign(std::make_move_iterator(from), std::make_move_iterator((ack.*list).end()));
      (ack.*list).erase(from, (ack.*list).end());
      part.dead = debts_.letters.within(sender, part.stream, part.far);
      send_(part);
    }
  };
  debts_.unconfirmed.withhold({sender, target, ack.stream}, ack.far, nullptr);
  in_parts(&link::Ack::rejects, ack.accepted.size() > kEntriesMax ? 0 : kEntriesMax);
  in_parts(&link::Ack::accepted);
  in_parts(&link::Ack::far);
  in_parts(&link::Ack::staged);
  ack.dead = debts_.letters.within(sender, ack.stream, ack.far);
  send_(ack);
}

}  // namespace ph::relay
