// BusObject: connects a node to its object on D-Bus (host/gateway_bus.h).
#pragma once

#include <functional>
#include <list>
#include <memory>
#include <string>

#include "host/gateway_bus.h"
#include "port/loop.h"

namespace ph {

class Daemon;

class BusObject {
 public:
  using Reloaded = host::BusMethods::Reloaded;

  /// Call it before the node runs; the node must outlive this object. `reload` runs on the node's loop.
  BusObject(Daemon& node, std::function<void(Reloaded done)> reload);
  ~BusObject();

 private:
  struct PendingDrain {
    Instant until;
    host::BusMethods::Drained done;
  };
  void publish();
  void answer_drains(const host::DrainOutcome& waiting);

  Daemon& node_;
  std::list<PendingDrain> drains_;
  std::unique_ptr<port::Timer> timer_;
  // Posted tasks may run after the destructor.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  std::unique_ptr<host::GatewayBus> bus_;
};

}  // namespace ph
