// Dialer: makes the TCP connection of an outgoing Socket, directly or through an HTTP proxy. Private to this room.
//
// The addresses of a name are tried as RFC 8305 describes: the families alternate, the next attempt begins after
// kAttemptDelay or at a failure, and earlier attempts stay open. The first connection wins. With a
// PathAttempt, the addresses that have failed come last, and later.
//
// Limits: port::kLookupTimeout for the name, or kKnownNameWait if its last addresses are known; connect_timeout after
// the beginning of the last attempt; and the handshake timeout for the response of a proxy.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/path_memory.h"
#include "io/loop_state.h"
#include "port/network.h"

namespace ph::io {

class Dialer final : public std::enable_shared_from_this<Dialer> {
 public:
  static constexpr Duration kAttemptDelay = 250ms;
  static constexpr Duration kKnownNameWait = 2s;  // a later answer serves the next connection
  static constexpr size_t kProxyHeadMax = 16UL * 1024;

  struct Dialed {
    int descriptor = -1;  // belongs to the receiver
    std::string address;  // of the peer
  };
  using Done = std::move_only_function<void(Result<Dialed> outcome)>;

  Dialer(LoopState& loop, port::Endpoint to, const port::ConnectOptions& options, Done done);
  ~Dialer();
  Dialer(const Dialer&) = delete;
  Dialer& operator=(const Dialer&) = delete;

  /// `done` runs once, perhaps inside this call, unless the dialer is destroyed before.
  void start();

 private:
  struct Try;
  struct Target {
    boost::asio::ip::tcp::endpoint at;
    PathMemory::Choice choice;
  };
  void dial(const Addresses& addresses);
  bool begin(const Target& to);
  void try_next();
  void await_answer(Duration left);
  void answered(Try& attempt);
  void give_up(Try& attempt, Error why);
  void close(Try& attempt);
  void ask_proxy(Try& attempt);
  void read_proxy(Try& attempt);
  void proxy_failed(const std::string& reason, int os_error = 0);
  void finish(Try* winner);

  LoopState& loop_;
  const port::Endpoint to_;
  const std::optional<port::Proxy> proxy_;
  const Duration timeout_;
  const Duration proxy_timeout_;
  const Duration redial_after_;
  const std::shared_ptr<PathAttempt> path_;  // may be null
  Done done_;
  LoopTimer timer_;
  std::optional<Instant> dialed_at_;
  std::vector<Target> untried_;  // the next one is the last
  std::vector<std::shared_ptr<Try>> open_;
  Error last_{port::net_errors::failed, "no address", 0};
  bool asked_ = false;  // the proxy
  std::string head_;    // of its response
};

}  // namespace ph::io
