// GatewayRetained: finds the retained commands, and their deletions, that a gateway lacks: when it connects, and after
// its session has dropped some (service/events/docs/retained_state.md). Owned by a GatewayClient.
//
// Bound: a pointer for each retained message of the gateway's filters, until the comparison ends.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/passed_nodes.h"
#include "core/link/command_messages.h"
#include "service/broker/node_indexes.h"
#include "service/broker/retained_search.h"

namespace ph::broker {

class GatewayRetained {
 public:
  /// `open` must have valid digests, and outlive this object.
  GatewayRetained(NodeIndexes& indexes, const link::ChannelOpen& open);

  /// Begins to compare with the digests of a channel that has opened at this time.
  void compare(Instant opened);
  /// Notes a retained message that the gateway has not got.
  void note_missed(ByteView topic);
  /// Returns true if search() has more to do, although next() has returned null.
  bool has_missed() const { return !missed_.empty(); }

  /// Continues the search. Returns true while it needs another call.
  bool search(Instant now);
  /// Returns the next message of a part that differs; null: there is none left. Call it after the search.
  session::MessagePtr next(Instant now);

 private:
  struct Found {
    uint32_t bucket = 0;
    session::MessagePtr message;
  };

  void begin_search(link::RetainedDigests differences);
  void take(session::MessagePtr message);
  bool may_get(const session::Message& message) const;

  NodeIndexes& indexes_;
  const link::ChannelOpen& open_;
  const event::NodeMark gateway_;
  const link::RetainedRuns runs_;              // of the gateway
  std::optional<RetainedStateSearch> search_;  // empty: it has ended
  std::optional<Instant> opened_;              // while the search compares digests
  link::BeatenValues beaten_;                  // that the gateway has reported
  link::RetainedDigests differences_;          // the gateway's digests minus those of this node
  link::RetainedDigests missed_;               // 1 for each bucket that the next search sends; empty: none
  std::vector<Found> found_;                   // after the search, the next one is the last
};

}  // namespace ph::broker
