// WebSocketClient: a connection to a server over WebSocket (RFC 6455) with the subprotocol "mqtt". It has the interface
// of a connection and transmits the bytes in binary frames; the connection below is TCP or TLS.
//
// The server's answer to the upgrade is checked before on_open(). Errors: net.websocket with the reason.
#pragma once

#include <array>
#include <memory>
#include <string>

#include "base/random.h"
#include "codec/ws/frame.h"
#include "port/crypto.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::relay {

class WebSocketClient final : public port::Connection, private port::ConnectionHandler {
 public:
  static constexpr size_t kHeadMax = 8 * 1024;  // of the server's answer
  static constexpr Duration kUpgradeTimeout = 10s;

  struct Target {
    port::Endpoint endpoint;
    std::string path;
  };
  /// Begins to connect, as port::Network::connect() does. All references must outlive the connection.
  WebSocketClient(Target target, port::ConnectOptions options, port::Network& network, port::Loop& loop,
                  const port::Crypto& crypto, port::ConnectionHandler& handler);
  ~WebSocketClient() override;

  // port::Connection
  void send(Slice bytes) override { send_copy(bytes.view()); }
  void send_copy(ByteView bytes) override { send_frames(bytes, false); }
  void answer(ByteView bytes) override { send_frames(bytes, true); }
  bool answers_full() const override { return inner_->answers_full(); }
  size_t unsent_bytes() const override { return inner_->unsent_bytes(); }
  void notify_below(size_t mark) override { inner_->notify_below(mark); }
  void pause_reading(bool paused) override { inner_->pause_reading(paused); }
  void refused(const std::string& reason) override { inner_->refused(reason); }
  void delivered() override { inner_->delivered(); }
  void close(Duration linger) override;
  const port::Peer& peer() const override { return inner_->peer(); }
  uint64_t bytes_acked() const override { return inner_->bytes_acked(); }

 private:
  // port::ConnectionHandler, of the connection below
  void on_open(port::Connection& connection) override;
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override;
  void on_drained(port::Connection& connection) override;
  void on_close(port::Connection& connection, const Error& why) override;

  /// `answer`: as for port::Connection::answer().
  void send_frames(ByteView bytes, bool answer);
  void send_frame(ws::Opcode opcode, ByteView payload, bool answer);
  void upgrade(ByteView bytes);
  void frames(ByteView bytes);
  void fail(std::string reason);

  const Target target_;
  port::Loop& loop_;
  port::ConnectionHandler& handler_;
  const std::string key_;
  const std::string accept_;  // that the server has to answer to the key
  std::unique_ptr<port::Connection> inner_;
  std::unique_ptr<port::Timer> timer_;  // of the upgrade
  ws::FrameDecoder decoder_{ws::Sender::server};
  std::string input_;  // the head of the answer; then payload that the handler has not consumed
  size_t wanted_ = 0;
  bool open_ = false;
  bool ended_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
