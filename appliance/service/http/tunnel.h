// Tunnel: passes the bytes of a client's connection to another server and back, as a proxy does for a WebSocket. If one
// side leaves more than kUnsentMax bytes unread, the other side is not read. Internal to this room.
#pragma once

#include <memory>

#include "port/network.h"

namespace ph::http {

class Tunnel final : public port::ConnectionHandler {
 public:
  static constexpr size_t kUnsentMax = 256UL * 1024;

  /// Requires that `client` outlives the tunnel. The end of the server's connection closes it.
  Tunnel(port::Connection& client, port::Network& network, const port::Endpoint& server)
      : client_(client), server_(network.connect(server, {}, *this)) {}

  void from_client(ByteView bytes) { pass(bytes, client_, *server_); }
  void client_drained() { server_->pause_reading(false); }

  void on_open(port::Connection&) override { client_.pause_reading(false); }
  port::Consumed on_data(port::Connection& server, ByteView bytes) override {
    pass(bytes, server, client_);
    return {bytes.size(), 0};
  }
  void on_drained(port::Connection&) override { client_.pause_reading(false); }
  void on_close(port::Connection&, const Error&) override { client_.close(); }

 private:
  static void pass(ByteView bytes, port::Connection& from, port::Connection& to) {
    to.send_copy(bytes);
    if (to.unsent_bytes() <= kUnsentMax) return;
    from.pause_reading(true);
    to.notify_below(0);
  }

  port::Connection& client_;
  const std::unique_ptr<port::Connection> server_;
};

}  // namespace ph::http
