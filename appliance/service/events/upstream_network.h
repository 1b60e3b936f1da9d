// UpstreamNetwork: the network as one upstream of any protocol uses it. It remembers how the attempts at each address
// have ended, so that the defaults suit a datacenter, a satellite and a mobile contract alike. Event plane's loop.
//
// Paths: each connection reports its end to a PathMemory (base/path_memory.h), which chooses the address and segment
// size of the next one. A protocol only calls Connection::delivered(). A connection ends here if TCP repeats its output
// in vain for half of the request timeout: the path is then the cause, so no protocol gets to blame an event.
//
// Timeouts: the first attempt has the configured ones, so a dead address is skipped quickly. Each timeout multiplies
// them, and they stay long until a connection opens quickly again.
//
// Refusals: a wrong certificate or password stays wrong until an operator acts, and each TLS handshake costs some
// kilobytes. After a refusal, attempts fail with the same error and without a packet, for about as long as the refusals
// have lasted. A captive portal also fails the handshake, but ends without a reload. So the pause is short if it is
// this node that rejects the peer, unless bytes cost money. The protocols keep their own back-off and failover.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>

#include "base/limits.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::relay {

class UpstreamNetwork final : public port::Network {
 public:
  static constexpr Duration kConnectTimeoutMax = 16s;  // unless a longer one is configured
  static constexpr Duration kRefusalPauseMax = 10min;  // the mean, for each refusing address up to kRefusersMax
  static constexpr int kRefusersMax = 3;
  static constexpr Duration kStrangerPauseMax = 1min;  // the mean

  struct Options {
    Duration request_timeout = limits::kRequestTimeout;
    bool metered = false;
    std::string advice{};  // ends failure_note()
  };

  UpstreamNetwork(Options options, port::Loop& loop, port::Network& network)
      : options_(std::move(options)), loop_(loop), network_(network) {}

  std::unique_ptr<port::Connection> connect(const port::Endpoint& to, port::ConnectOptions options,
                                            port::ConnectionHandler& handler) override;
  Result<std::unique_ptr<port::Listener>> listen(const port::Endpoint& at, port::ListenOptions options,
                                                 port::AcceptFn accept) override {
    return network_.listen(at, std::move(options), std::move(accept));
  }
  /// Ends all pauses. Call it when credentials may have changed.
  void forget_refusals();
  /// Returns a text to append to an alarm: the address and the step of the last failure, for each server that has not
  /// delivered since. `server`: only for this "host:port".
  std::string failure_note(std::string_view server = {}) const;

 private:
  struct History;
  class Attempt;

  const Options options_;
  port::Loop& loop_;
  port::Network& network_;
  /// Also by credentials: a gateway whose certificate is refused asks for a new one without it.
  std::map<std::pair<port::Endpoint, const port::TlsContext*>, std::shared_ptr<History>> histories_;
};

}  // namespace ph::relay
