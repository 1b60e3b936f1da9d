// GatewaySessions: connects the gateways of links to their durable sessions (core/link/docs/commands.md). Each one is
// a client of a worker without a socket (gateway_client.h), so claims, moves and failover treat it like any other.
// Event plane's loop.
#pragma once

#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "port/commands.h"
#include "port/loop.h"
#include "service/broker/options.h"

namespace ph::broker {

class Worker;

class GatewaySessions final : public port::CommandSource {
 public:
  /// `serving` returns false while the node accepts no clients.
  GatewaySessions(port::Loop& loop, std::vector<Worker*> workers, std::function<bool()> serving);

  std::unique_ptr<port::CommandSession> open(port::CommandRequest request,
                                             std::function<void(port::CommandEvent)> on_event) override;

 private:
  port::Loop& loop_;
  const std::vector<Worker*> workers_;
  const std::function<bool()> serving_;
  const std::shared_ptr<ListenerOptions> listener_ = std::make_shared<ListenerOptions>();
};

}  // namespace ph::broker
