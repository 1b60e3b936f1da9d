// EarlierLines: the receivers at which events of the sender's earlier runs still wait (docs/balance.md).
//
// A relay has a backlog of a log. The operator adds an address, so the home of
// that log is another relay now. Its new lines would overtake the backlog there. No record tells where its home has
// been, but each receiver reports the far acknowledgements that it owes. So a key begins among these receivers.
// Rendezvous hashing selects its former home from any subset that contains it.
#pragma once

#include <optional>
#include <vector>

#include "core/link/sender_state.h"

namespace ph::link {

class EarlierLines {
 public:
  explicit EarlierLines(SenderState& state) : state_(state) {}

  /// Returns true while events that an earlier run has sent lack their far acknowledgement. Those of all sources count,
  /// because a renamed route is another source.
  bool wait();
  /// Returns the connections that may have them. A file has one key, so its own earlier lines decide if it has any.
  std::vector<bool> holders(const SenderQueue& s);

 private:
  bool holds(const SenderQueue& s, ReceiverIndex r) const;
  bool has_holder(const SenderQueue* s) const;

  SenderState& state_;
  std::optional<std::vector<StreamId>> streams_;  // that had such events at the last look
};

}  // namespace ph::link
