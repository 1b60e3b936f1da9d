// Traces of MQTT packets (port/packet_tracer.h). BrokerPacketTracer is the side of the event plane; each worker has a
// PacketTraces. Untraced clients cost one comparison for each packet.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/mqtt/description.h"
#include "core/security/address.h"
#include "core/session/packet_observer.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/packet_tracer.h"

namespace ph::broker {

class ClientConnection;
class Connections;
class Worker;

/// One trace, used by all workers.
class PacketTrace : public std::enable_shared_from_this<PacketTrace> {
 public:
  static constexpr size_t kWaitingMax = 1000;  // packets on their way to the event plane; more are skipped
  using Seen = std::function<void(const port::TracedPacket&)>;

  PacketTrace(port::TraceChoice choice, port::Loop& event_loop, Seen seen);

  const port::TraceChoice choice;
  bool fits(ByteView client_id, const port::Peer& peer) const;
  /// Any thread.
  void show(port::TracedPacket packet);
  /// Event plane's loop: passes on nothing more.
  void end() { seen_ = nullptr; }

 private:
  const std::optional<security::Network> network_;
  port::Loop& event_loop_;
  Seen seen_;  // event plane's loop
  std::atomic<size_t> waiting_{0};
  std::atomic<uint64_t> skipped_{0};
};
using PacketTracePtr = std::shared_ptr<PacketTrace>;

/// The traces of one connection.
class ConnectionTrace final : public session::PacketObserver {
 public:
  ConnectionTrace(const port::Loop& loop, std::string client_id, std::string address)
      : loop_(loop), client_id_(std::move(client_id)), address_(std::move(address)) {}
  std::vector<PacketTracePtr> traces;

  void connect(const mqtt::Connect& packet);
  void received(const mqtt::Frame& frame, mqtt::Version version) override;
  void repeats() override { repeated_ = true; }
  /// `bytes` begin with a packet. The end of a large payload follows by sent_payload().
  void sent(ByteView bytes, mqtt::Version version);
  void sent_payload(ByteView bytes);
  void closed(const std::string& reason);

 private:
  void show(bool from_client, const mqtt::PartialFrame& packet, mqtt::Version version);
  void show(bool from_client, const PacketTracePtr& trace, mqtt::Description description);

  const port::Loop& loop_;
  const std::string client_id_;
  const std::string address_;
  std::string head_;  // of a PUBLISH whose payload follows
  mqtt::Version head_version_ = mqtt::Version::v5;
  bool repeated_ = false;
};

/// The traces of one worker. Its loop.
class PacketTraces {
 public:
  PacketTraces(const port::Loop& loop, const Connections& connections) : loop_(loop), connections_(connections) {}

  /// Returns the number of connected clients that fit.
  size_t add(const PacketTracePtr& trace);
  void remove(const PacketTracePtr& trace);
  /// Call with each CONNECT.
  void on_connect(ClientConnection& connection, const mqtt::Connect& connect) {
    if (!traces_.empty()) begin(connection, connect);
  }

 private:
  void begin(ClientConnection& connection, const mqtt::Connect& connect);
  ConnectionTrace& trace_of(ClientConnection& connection, ByteView client_id) const;

  const port::Loop& loop_;
  const Connections& connections_;
  std::vector<PacketTracePtr> traces_;
};

/// Begins and ends traces on all workers.
class BrokerPacketTracer final : public port::PacketTracer {
 public:
  explicit BrokerPacketTracer(port::Loop* event_loop) : event_loop_(event_loop) {}
  void set_workers(std::vector<Worker*> workers) { workers_ = std::move(workers); }
  /// The broker must outlive the returned handle.
  std::shared_ptr<void> trace(const port::TraceChoice& choice, std::function<void(size_t clients)> begun,
                              std::function<void(const port::TracedPacket&)> seen) override;

 private:
  std::vector<Worker*> workers_;
  port::Loop* event_loop_;
};

}  // namespace ph::broker
