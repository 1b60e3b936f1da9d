// ServerProbe: opens a connection and closes it again, to learn whether a server without requests is reachable. It
// sends no request, because no request is harmless for every server. Event plane's loop.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "port/network.h"

namespace ph::relay {

class ServerProbe final : private port::ConnectionHandler {
 public:
  using Done = std::function<void(const Result<>& outcome)>;

  /// Calls `done` once, later on the loop. Do not destroy the probe inside it.
  ServerProbe(port::Network& network, const port::Endpoint& to, port::ConnectOptions options, Done done)
      : done_(std::move(done)), connection_(network.connect(to, std::move(options), *this)) {}
  bool running() const { return done_ != nullptr; }

 private:
  void on_open(port::Connection& connection) override {
    connection.close();
    std::exchange(done_, nullptr)({});
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override { return {bytes.size(), 0}; }
  void on_close(port::Connection&, const Error& why) override {
    if (done_) std::exchange(done_, nullptr)(std::unexpected(why));
  }

  Done done_;
  std::unique_ptr<port::Connection> connection_;
};

}  // namespace ph::relay
