// Hub: the thread that joins a broker to the other nodes of its cluster. It has the routing table and all connections
// to peers. For the workers it is one more mailbox, and for the journal one more writer. docs/README.md has the design.
//
// Life: open() before Broker::recover(). The broker starts and stops the hub. Destroy it after its loop has stopped,
// and before the broker.
#pragma once

#include <memory>

#include "service/broker/broker.h"
#include "service/cluster/options.h"
#include "service/cluster/status.h"

namespace ph::cluster {

class Hub {
 public:
  /// Errors: broker.state_newer, and those of the store.
  static Result<std::unique_ptr<Hub>> open(Options options, broker::Broker& broker, broker::Journal& journal,
                                           broker::WorkerPlace place);
  virtual ~Hub() = default;

  /// Any thread.
  virtual void set_policy(Policy policy) = 0;
  /// Any thread. The status is at most 100 ms old.
  virtual Status status() const = 0;
};

}  // namespace ph::cluster
