// UpstreamNetwork: the network as one upstream of any protocol uses it. It remembers how the attempts at each address
// have ended, so that the defaults suit a datacenter, a satellite and a mobile contract alike. Event plane's loop.
//
// Timeouts: the first attempt has the configured ones, so a dead address is skipped quickly. Each timeout multiplies
// them, and they stay long until a connection opens quickly again.
//
// Refusals: a wrong certificate or password stays wrong until an operator acts, and each TLS handshake costs some
// kilobytes. After a refusal, attempts fail with the same error and without a packet, for about as long as the refusals
// have lasted. The protocols keep their own back-off and failover.
#pragma once

#include <map>
#include <memory>
#include <utility>

#include "port/loop.h"
#include "port/network.h"

namespace ph::relay {

class UpstreamNetwork final : public port::Network {
 public:
  static constexpr Duration kConnectTimeoutMax = 16s;  // unless a longer one is configured
  static constexpr Duration kRefusalPauseMax = 10min;  // the mean, for each refusing address up to kRefusersMax
  static constexpr int kRefusersMax = 3;

  UpstreamNetwork(port::Loop& loop, port::Network& network) : loop_(loop), network_(network) {}

  std::unique_ptr<port::Connection> connect(const port::Endpoint& to, port::ConnectOptions options,
                                            port::ConnectionHandler& handler) override;
  Result<std::unique_ptr<port::Listener>> listen(const port::Endpoint& at, port::ListenOptions options,
                                                 port::AcceptFn accept) override {
    return network_.listen(at, std::move(options), std::move(accept));
  }
  /// Ends all pauses. Call it when credentials may have changed.
  void forget_refusals();

 private:
  struct History;
  class Attempt;

  port::Loop& loop_;
  port::Network& network_;
  /// Also by credentials: a gateway whose certificate is refused asks for a new one without it.
  std::map<std::pair<port::Endpoint, const port::TlsContext*>, std::shared_ptr<History>> histories_;
};

}  // namespace ph::relay
