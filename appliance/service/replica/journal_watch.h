// JournalWatch: finds out whether the node can write its journal, and keeps the result in Context::journal_fault. A
// node that cannot is unready, takes no shard, and asks for its own failover (docs/README.md).
#pragma once

#include "service/replica/context.h"

namespace ph::replica {

class JournalWatch {
 public:
  explicit JournalWatch(Context& context) : context_(context) {}

  /// Call regularly.
  void step();
  /// Returns whether the fault has lasted so long that a failover costs less than a further wait.
  bool lasts() const;

 private:
  std::string find_fault();

  Context& context_;
  uint64_t group_ = 0;  // of the committer at the last step,
  Instant group_since_{};
  uint64_t failures_ = 0;  // and its failed writes at that time
  std::optional<Instant> fault_since_;
};

}  // namespace ph::replica
