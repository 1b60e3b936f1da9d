// FrameConnection: one connection of the transport. It cuts packets into frames, and joins received frames to packets.
// A packet that fits into one frame is neither allocated nor copied when it is received.
#pragma once

#include <memory>
#include <string>

#include "codec/peer/frames.h"
#include "port/network.h"
#include "service/cluster/transport.h"

namespace ph::cluster {

class FrameConnection final : public port::ConnectionHandler {
 public:
  /// No function is called after close(). The functions may close the connection, but must not destroy it.
  class Owner {
   public:
    virtual ~Owner() = default;
    virtual void on_open(FrameConnection& from) = 0;
    virtual void on_bytes(FrameConnection& from) = 0;
    virtual void on_frame(FrameConnection& from, const peer::ControlFrame& frame) = 0;
    virtual void on_packet(FrameConnection& from, ByteView packet) = 0;
    /// The input is malformed. The owner must close the connection.
    virtual void on_fault(FrameConnection& from, const std::string& reason) = 0;
    virtual void on_close(FrameConnection& from, const Error& why) = 0;
  };

  FrameConnection(Owner& owner, Channel channel) : owner_(owner), channel_(channel) {}
  void attach(std::unique_ptr<port::Connection> socket) { socket_ = std::move(socket); }

  void send_frame(const peer::ControlFrame& frame);
  void send_packet(std::string packet);
  /// Sends the queued output for at most `linger`, then closes.
  void close(Duration linger = {});
  /// Sends the refusal, then closes.
  void refuse(const peer::Refuse& refusal);
  /// Ends the handshake. Before, a packet is a fault, so an unknown node can use the memory of only one frame.
  void allow_packets() { allows_packets_ = true; }

  Channel channel() const { return channel_; }
  port::Connection& socket() { return *socket_; }
  bool is_open() const { return phase_ == Phase::open; }
  bool has_ended() const { return phase_ == Phase::ended; }

  /// The peer that the connection belongs to; 0: none yet.
  uint32_t node() const { return node_; }
  void set_node(uint32_t node) { node_ = node; }
  /// Adds `elapsed` to the duration of the handshake and returns the sum; zero if the handshake is over.
  Duration extend_handshake(Duration elapsed);
  /// Marks the connection as one that waits for the answer to an INQUIRY. The result expires with the connection, and
  /// is expired at once if the connection has sent an INQUIRY before.
  std::weak_ptr<void> begin_inquiry() { return inquiry_ ? nullptr : inquiry_ = std::make_shared<bool>(); }

 private:
  enum class Phase : uint8_t { opening, open, closing, ended };

  void on_open(port::Connection&) override;
  port::Consumed on_data(port::Connection&, ByteView bytes) override;
  void on_close(port::Connection&, const Error& why) override;
  void on_fragment(peer::Fragment fragment);

  Owner& owner_;
  const Channel channel_;
  std::unique_ptr<port::Connection> socket_;
  Phase phase_ = Phase::opening;
  bool allows_packets_ = false;
  uint32_t node_ = 0;
  Duration handshake_{};
  std::shared_ptr<void> inquiry_;
  std::string parts_;  // of the incomplete packet
};

}  // namespace ph::cluster
