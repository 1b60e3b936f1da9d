// GatewayClient: the MQTT client that stands for a gateway in its durable session. It takes the place of the socket
// of a ClientConnection, which owns it, and turns the session's messages into commands. A worker's loop.
//
// No byte of the gateway reaches the broker's parser: this class writes all packets, so a gateway cannot publish.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "port/commands.h"
#include "port/loop.h"
#include "service/broker/client_connection.h"
#include "service/broker/gateway_retained.h"

namespace ph::broker {

class CommandReporter;

class GatewayClient final : public port::Connection, public session::MessageTaker {
 public:
  /// Points to the client while it is open. Only the worker's thread reads it.
  using Slot = std::shared_ptr<GatewayClient*>;

  GatewayClient(Worker& worker, CommandReporter& reporter, port::CommandRequest request, Slot slot,
                std::function<void(port::CommandEvent)> emit);
  ~GatewayClient() override { *slot_ = nullptr; }
  static void connect(std::unique_ptr<GatewayClient> client, std::shared_ptr<const ListenerOptions> listener);
  void acknowledge(size_t commands);
  void report(const link::ChannelOutcomes& batch);

  /// `expiry`: of the gateway's commands without their own.
  static Duration life_of(Worker& worker, const session::Message& message, bool retain, Duration expiry);
  static session::SessionDrop cause_of_expiry(const session::Message& message);
  /// Call for a retained message of this gateway, which does not return to it as a command.
  void note_echo(const session::Message& message);

  // port::Connection
  void send(Slice bytes) override { send_copy(bytes.view()); }
  void send_copy(ByteView bytes) override;
  /// Counts only QoS 0, because the window of the session limits the other commands.
  size_t unsent_bytes() const override { return qos0_bytes_; }
  void notify_below(size_t mark) override { mark_ = mark; }
  void pause_reading(bool paused) override;
  void close(Duration linger) override;
  const port::Peer& peer() const override { return peer_; }
  uint64_t bytes_acked() const override { return acknowledged_bytes_; }

 private:
  struct Sent {
    uint16_t packet_id = 0;
    uint8_t qos = 0;
    size_t bytes = 0;
    uint64_t id = 0;
    session::MessagePtr unreported{};  // null when the outcome at_gateway is published
  };
  /// The gateway comes from a broker that has its own queue. That one may have delivered the commands that wait here.
  struct Failover {
    Instant stale_before{};
    bool passed = false;     // the session has offered a later command
    bool announced = false;  // the state is sent
    std::optional<link::ChannelState> state{};
    std::vector<link::Command> held{};  // until the state is sent
    std::unique_ptr<port::Timer> timer{};
  };

  void take(const session::MessagePtr& message, const session::Copy& copy, uint64_t sequence) override;
  void missed(ByteView topic) override;
  link::Command command_of(const session::Message& message, const session::Copy& copy, Duration life) const;
  void offer_differences();
  bool admit(const session::Message& message, const session::Copy& copy, Duration life);
  std::optional<session::SessionDrop> cause_of_doubt(const session::Message& message, const session::Copy& copy);
  void pass_on(link::Command command);
  void end_failover();
  void report_arrival(Sent& sent);
  bool offered_twice(const session::Message& message);
  void accepted();
  void subscribe();
  void subscribed();
  void keep_alive();
  void write_ack(const Sent& sent);
  void write(ByteView bytes);
  void flush();
  /// Returns a task that calls the member if the client is still open.
  port::Task task(void (GatewayClient::*member)()) const;

  Worker& worker_;
  CommandReporter& reporter_;
  const port::CommandRequest request_;
  const Slot slot_;
  const std::function<void(port::CommandEvent)> emit_;
  port::Peer peer_;
  ClientConnection* connection_ = nullptr;
  std::unique_ptr<port::Timer> ping_;
  std::string packets_;  // that the broker has not read
  bool paused_ = false;
  bool flush_posted_ = false;
  std::string fault_;                             // of a filter, or the reason for the end
  std::unique_ptr<GatewayRetained> differences_;  // null: the gateway lacks no value, or does not compare them
  std::unique_ptr<port::Timer> offer_timer_;
  // For a gateway that cannot compare:
  std::vector<std::string> fresh_;         // filters that get their retained messages
  std::map<uint64_t, uint64_t> retained_;  // of these filters: hashes of topic and last payload
  Instant offered_at_ = Instant::max();
  std::list<Sent> sent_;
  size_t awaiting_disk_ = 0;
  size_t qos0_bytes_ = 0;
  std::optional<size_t> mark_;
  uint64_t acknowledged_bytes_ = 0;
  bool resumed_ = false;
  bool replaced_ = false;  // the session's last connection was that of another machine
  std::unique_ptr<Failover> failover_;
};

}  // namespace ph::broker
