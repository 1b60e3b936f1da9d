// ClientConnection: connects a client's socket (port::Connection) with its protocol state (session::Channel), and
// passes the packets to the objects of the worker. Owned by Connections, which destroys it one turn after on_close().
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "core/security/policy.h"
#include "core/session/channel.h"
#include "core/session/publisher_pace.h"
#include "port/network.h"
#include "service/broker/http_authorizer.h"
#include "service/broker/options.h"
#include "service/broker/packet_trace.h"
#include "service/broker/recent_input.h"
#include "service/broker/throttle.h"
#include "service/broker/visit.h"

namespace ph::broker {

class Worker;
struct Client;
struct LoginProof;
struct ScramExchange;
struct TapClient;

/// QoS 1 and 2 messages of a client that other workers have not handled yet (backpressure.h).
struct Unseen {
  uint32_t fresh = 0;              // sent after the last barrier (WorkerMail::when_handled()),
  uint32_t asked = 0;              // and before it
  bool waits = false;              // reading from the client is paused until the barrier is reached
  bool preloads = false;           // or until other nodes have the payload of its large message (publish_handler.h)
  std::shared_ptr<TapClient> tap;  // from its first message for a route
  std::unique_ptr<session::PublisherPace> pace;  // from its first message with QoS 1 that waits for the disk
};

class ClientConnection final : public port::ConnectionHandler, public session::ChannelHost {
 public:
  ClientConnection(Worker& worker, uint64_t id, std::unique_ptr<port::Connection> socket,
                   std::shared_ptr<const ListenerOptions> from, Instant now);
  ~ClientConnection() override;

  uint64_t id() const { return id_; }
  session::Channel& channel() { return channel_; }
  mqtt::Version version() const { return channel_.version(); }
  uint16_t keep_alive() const { return channel_.keep_alive(); }
  const port::Peer& peer() const { return socket_->peer(); }
  uint64_t bytes_acked() const { return socket_->bytes_acked(); }
  /// Counts the connection for its user, or else for its certificate or pre-shared key. Returns false if the listener
  /// is full and most of its connections are theirs.
  bool authenticated(const std::optional<std::string>& username);

  const std::shared_ptr<const ListenerOptions> listener;  // as it is now (listeners.h)
  std::string mountpoint;                                 // in front of all its topics
  session::QuotaName quota;                               // user that its retained messages are counted for
  bool renames = false;                                   // its topics are rewritten or get a mountpoint
  std::string bridge_state;                               // bridge_state_topic() of a bridge; empty: the client is none
  Client* client = nullptr;                               // set by the worker between accept and end
  Visit visit;
  uint32_t check = 0;  // serial of the next check of its deadlines (connections.h)
  ClientRates rates;
  RecentInput recent;
  Unseen unseen;
  Instant expires = Instant::max();          // of its credentials
  bool lingers = false;                      // the first close() is ignored
  bool local_user = false;                   // it is a user of the policy; if the user is deleted, it is disconnected
  std::unique_ptr<ConnectionTrace> trace;    // null: no operator traces this client
  std::shared_ptr<const LoginProof> proof;   // null before the login
  std::unique_ptr<ScramExchange> scram;      // an enhanced authentication at work
  std::unique_ptr<Decisions> decisions;      // of an HTTP server about its packets; null: no server was asked
  std::shared_ptr<security::Access> access;  // its rights; null: no limits, or it is still connecting

  // port::ConnectionHandler
  void on_open(port::Connection&) override {}
  port::Consumed on_data(port::Connection&, ByteView bytes) override;
  void on_drained(port::Connection&) override;
  bool holds_input() const override { return channel_.holds_input(); }
  bool waits_for_turn() const override { return channel_.waits_for_turn(); }
  bool reads_after_reset() const override { return true; }  // its DISCONNECT may be among them
  void on_close(port::Connection&, const Error& why) override;

  // session::ChannelHost
  void send(Slice bytes) override;
  void send_copy(ByteView bytes) override;
  void send_answer(ByteView bytes) override;
  size_t unsent_bytes() const override { return socket_->unsent_bytes(); }
  void notify_below(size_t mark) override;
  void on_connect(const mqtt::Connect& connect) override;
  std::optional<mqtt::ReasonCode> on_publish(const mqtt::Publish& publish) override;
  bool ready_for(const mqtt::Publish& publish) override;
  bool ready_for(const mqtt::Subscribe& subscribe) override;
  void on_subscribe(const mqtt::Subscribe& subscribe) override;
  void on_unsubscribe(const mqtt::Unsubscribe& unsubscribe) override;
  void on_auth(const mqtt::Auth& auth) override;
  bool delays_pubcomp(uint16_t packet_id, mqtt::ReasonCode reason) override;
  void on_bad_packet(const session::BadPacket& packet) override;
  void on_timeout() override;
  std::optional<Duration> quiet_time() const override;
  void on_end(const session::ChannelEnd& end) override;
  bool time_slice_expired() override;
  void pause_reading(bool paused) override { socket_->pause_reading(paused); }
  void close() override;
  /// Lets the channel continue with its input: `how` is its go_on(), resume_slice() or speed_up().
  void resume(void (session::Channel::*how)(Instant));
  /// Returns the size of its unprocessed input, its unsent output, and the messages of its session in memory.
  size_t memory_bytes() const;
  /// Closes the connection for lack of memory, and discards its unsent output.
  void abort();

 private:
  /// The latest turn in which its packets were handled.
  struct Turn {
    Instant began{};
    uint32_t packets = 0;
    uint32_t bytes_left = 0;  // that the socket keeps for the next on_data()
  };

  template <class Take>
  void handle(Take take);

  Worker& worker_;
  const uint64_t id_;
  std::unique_ptr<port::Connection> socket_;
  const std::shared_ptr<const session::ChannelLimits> limits_;
  session::Channel channel_;
  Turn turn_;
};

}  // namespace ph::broker
