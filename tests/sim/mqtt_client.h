// MqttClient: an MQTT 5 client on a separate host that never fails. It behaves like a careful program: it keeps each
// message until the broker has acknowledged it, reconnects after every failure, and repeats unacknowledged messages. If
// the broker has no session for it, it discards its packet ids [MQTT-3.2.2-5] and subscribes again. It records all of
// this in a history for the checks of a run.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/mqtt/packet.h"
#include "port/network.h"
#include "sim/client_history.h"
#include "sim/network.h"
#include "sim/world.h"

namespace ph::sim {

class MqttClient final : public port::ConnectionHandler {
 public:
  /// `balancer` returns the host for a connection.
  MqttClient(World& world, Fabric& fabric, ClientOptions options, std::function<std::string()> balancer);
  ~MqttClient() override;

  void start() { connect(); }
  /// Publishes now, or when the client is connected.
  void publish(Publication message);
  /// Ends the connection, and connects again after `away`: to `host`, or through the balancer if `host` is empty.
  void leave(Ending how, Duration away, std::string host = {});
  /// Ends that many of the next connections with a DISCONNECT right behind their CONNECT, and begins the next at once.
  void pass_by(size_t visits) { brief_visits_ = visits; }
  /// Acknowledges no further message on this connection.
  void hang() { hung_visits_ = history_.visits.size(); }
  /// Sets Clean Start until the broker has accepted a connection.
  void start_clean() { clean_ = true; }
  void cancel_clean_start() { clean_ = false; }

  /// Returns whether the client is connected and waits for no answer.
  bool at_rest() const;
  const std::string& name() const { return history_.options.name; }
  const ClientHistory& history() const { return history_; }
  std::string describe() const;

  // port::ConnectionHandler
  void on_open(port::Connection& connection) override;
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override;
  void on_close(port::Connection& connection, const Error& why) override;

 private:
  enum class State : uint8_t { away, connecting, ready };
  struct Outgoing {
    size_t index = 0;       // in the history
    uint16_t id = 0;        // 0: not sent
    bool released = false;  // waits for PUBCOMP
  };

  void connect();
  void end_visit(Ending how, Duration away);
  void send(const mqtt::Packet& packet);
  void send_ack(mqtt::PacketType type, uint16_t id) { send(mqtt::Ack{type, id, mqtt::ReasonCode::success, {}}); }
  void send_publishes();
  void send_publish(const Outgoing& message, bool dup);
  void on_connack(const mqtt::Connack& connack);
  void on_suback();
  void on_ack(const mqtt::Ack& ack);
  void on_publish(const mqtt::Publish& publish);
  void acknowledge_next();
  void watch();
  uint16_t next_id() { return ++last_id_ == 0 ? ++last_id_ : last_id_; }
  Visit& visit() { return history_.visits.back(); }

  static constexpr size_t kInFlight = 8;
  static constexpr Duration kPing = 2s;
  static constexpr Duration kConnackWait = 8s;  // then pings begin, which detect a host that has lost power

  ClientHistory history_;
  const std::function<std::string()> balancer_;
  Loop loop_;
  Network network_;
  std::unique_ptr<port::Connection> socket_;
  std::vector<std::unique_ptr<port::Connection>> left_open_;  // the broker has to close them
  std::unique_ptr<port::Timer> reconnect_timer_;
  std::unique_ptr<port::Timer> watch_timer_;
  std::unique_ptr<port::Timer> pace_timer_;
  std::deque<mqtt::Ack> handling_;  // the acknowledgements that wait for ClientOptions::pace
  State state_ = State::away;
  std::string next_host_;
  size_t hung_visits_ = 0;
  size_t brief_visits_ = 0;
  bool clean_ = false;
  bool subscribed_ = false;
  Instant heard_{};
  uint16_t last_id_ = 0;
  std::deque<Outgoing> unacknowledged_;  // in the order of publish()
};

}  // namespace ph::sim
