// The handshake of two nodes. Each node dials while it is not connected, so a node that starts does not wait.
//   1. The dialer opens the metadata channel and sends HELLO. The acceptor answers with HELLO or REFUSE.
//   2. The dialer opens the message channel, at the port in the answer, and repeats its HELLO there.
//   3. The acceptor is connected, and sends a heartbeat on both channels. The first one connects the dialer.
// If two HELLOs cross, that of the node with the lower name wins. A HELLO replaces the connections of its sender only
// if it has a higher number than these, so a delayed one is harmless.
//
// DNS can give the old address of a restarted node for long. So the answer to a probe has the address that the witness
// sees, and every second attempt uses it. The certificate proves the name at any address.
#include "service/cluster/transport.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/printable.h"
#include "service/cluster/frame_connection.h"
#include "service/cluster/handshake.h"

namespace ph::cluster {
namespace {

class SocketTransport final : public Transport, private FrameConnection::Owner {
 public:
  SocketTransport(const Options& options, uint64_t incarnation, port::Loop& loop, port::Network& network,
                  Handler& handler)
      : options_(options), incarnation_(incarnation), loop_(loop), network_(network), handler_(handler) {
    for (const PeerOptions& other : options.peers)
      remotes_.push_back(
          {static_cast<uint32_t>(remotes_.size() + 1), other, Detector(options.peer_timeout, loop.now())});
  }

  Result<> start() override;
  void stop() override;
  void send(uint32_t node, Channel channel, std::string packet) override;
  void reset(uint32_t node, std::string reason) override;
  void update_peer(uint32_t node) override;
  LinkStatus status(uint32_t node) const override;
  Duration clock_offset(uint32_t node) const override { return remotes_[node - 1].detector.clock_offset(); }

 private:
  static constexpr Duration kHandshakeTimeout = 5s;
  static constexpr Duration kDialInterval = 400ms;
  static constexpr Duration kDialIntervalAfterRefusal = 2s;  // each attempt costs both nodes a TLS handshake
  static constexpr Duration kSharedHostLife = 10s;
  static constexpr Duration kStopLinger = 1s;
  static constexpr size_t kListenerConnectionsMax = 512;  // an address may have a quarter before it is authenticated
  static constexpr size_t kAcceptsASecond = 200;
  static constexpr size_t kWitnessesMax = 3;

  enum class Step : uint8_t {
    idle,
    dialing,   // the metadata channel opens
    asking,    // the dialer has sent HELLO
    joining,   // the dialer has the answer
    awaiting,  // the acceptor has answered
    connected,
  };

  struct Remote {
    uint32_t node;
    PeerOptions options;
    Detector detector;
    Step step = Step::idle;
    FrameConnection* metadata = nullptr;  // both are elements of connections_
    FrameConnection* messages = nullptr;
    peer::Hello hello{};  // the last one that was accepted
    uint64_t number = 0;  // of this node's last HELLO
    Instant dial_at{};
    std::string refusal{};      // the last one in the log
    bool port_closed = false;   // at the last attempt
    std::string seen_host{};    // of the present connection
    std::string shared_host{};  // from the last witness
    Instant shared_until{};
    bool dials_shared = false;  // the last attempt has used it
    // As reported to the handler:
    bool reported_connected = false;
    PeerState reported_state = PeerState::unknown;
  };

  void on_open(FrameConnection& from) override;
  void on_bytes(FrameConnection& from) override;
  void on_frame(FrameConnection& from, const peer::ControlFrame& frame) override;
  void on_packet(FrameConnection& from, ByteView packet) override;
  void on_fault(FrameConnection& from, const std::string& reason) override;
  void on_close(FrameConnection& from, const Error& why) override;

  Remote& remote(uint32_t node) { return remotes_[node - 1]; }
  FrameConnection& add_connection(Channel channel);
  Result<> listen(Channel channel, const port::Endpoint& at);
  FrameConnection* dial(const Remote& to, Channel channel, uint16_t port);
  void send_hello(Remote& to, FrameConnection& on);
  void on_hello(FrameConnection& from, const peer::Hello& hello);
  void accept_metadata(Remote& r, FrameConnection& from, const peer::Hello& hello);
  void on_inquiry(FrameConnection& from, const peer::Inquiry& inquiry);
  void on_refused(Remote& r, const peer::Refuse& refusal);
  void on_control(Remote& r, FrameConnection& from, const peer::ControlFrame& frame);
  void on_shared_host(Remote& r, const std::string& host);
  void establish(Remote& r);
  void disconnect(Remote& r, std::string cause, bool certain = false);
  void report(Remote& r);
  void tick();
  void expire_handshakes();
  void send_heartbeat(Remote& to);
  void send_probes(const Remote& about);

  const Options& options_;
  const uint64_t incarnation_;
  port::Loop& loop_;
  port::Network& network_;
  Handler& handler_;
  std::vector<Remote> remotes_;
  std::vector<std::unique_ptr<FrameConnection>> connections_;  // tick() removes those that have ended
  std::vector<std::unique_ptr<port::Listener>> listeners_;     // by channel
  std::unique_ptr<port::Timer> tick_timer_ = loop_.make_timer();
  std::unique_ptr<port::Timer> report_timer_ = loop_.make_timer();
  Duration ticked_{};         // number of ticks times their interval
  std::string refusal_;       // the last one in the log for a connection without a peer
  uint64_t last_number_ = 0;  // of a HELLO
  bool stopped_ = false;
};

// --- calls of the hub

Result<> SocketTransport::start() {
  PH_TRY(listen(Channel::metadata, options_.metadata));
  PH_TRY(listen(Channel::messages, options_.messages));
  log_info("cluster_listening", {{"metadata", listeners_.front()->local().to_string()},
                                 {"messages", listeners_.back()->local().to_string()}});
  tick_timer_->start({}, [this] { tick(); });
  return {};
}

void SocketTransport::stop() {
  stopped_ = true;
  tick_timer_->cancel();
  listeners_.clear();
  for (const auto& connection : connections_) connection->close(kStopLinger);
  for (Remote& r : remotes_) disconnect(r, "this node stops");
}

void SocketTransport::send(uint32_t node, Channel channel, std::string packet) {
  const Remote& to = remote(node);
  if (to.step != Step::connected) return;
  (channel == Channel::metadata ? to.metadata : to.messages)->send_packet(std::move(packet));
}

void SocketTransport::reset(uint32_t node, std::string reason) {
  Remote& r = remote(node);
  if (r.step != Step::connected) return;
  log_warn("cluster_peer_reset", {{"peer", r.options.name}, {"reason", reason}});
  // On both channels, because the peer stops reading when the first one ends.
  for (FrameConnection* connection : {r.metadata, r.messages}) connection->refuse({true, reason});
  disconnect(r, std::move(reason));
  report_timer_->start({}, [this] {
    for (Remote& each : remotes_) report(each);
  });
}

void SocketTransport::update_peer(uint32_t node) {
  Remote fresh{node, options_.peers[node - 1], Detector(options_.peer_timeout, loop_.now())};
  if (node > remotes_.size()) return remotes_.push_back(std::move(fresh));
  Remote& r = remote(node);
  if (std::exchange(r.options, fresh.options).name == fresh.options.name) return;
  disconnect(r, "removed");
  r = std::move(fresh);
}

LinkStatus SocketTransport::status(uint32_t node) const {
  const Remote& r = remotes_[node - 1];
  return {.state = r.detector.state(),
          .since = loop_.now() - r.detector.changed(),
          .cause = r.detector.cause(loop_.now()),
          .version = printable(r.hello.version),
          .round_trip = r.detector.round_trip(),
          .clock_offset = r.detector.clock_offset(),
          .exited = r.port_closed && !r.hello.name.empty(),
          .host = r.seen_host};
}

// --- handshake

FrameConnection& SocketTransport::add_connection(Channel channel) {
  FrameConnection::Owner& owner = *this;
  return *connections_.emplace_back(std::make_unique<FrameConnection>(owner, channel));
}

Result<> SocketTransport::listen(Channel channel, const port::Endpoint& at) {
  const auto accept = [this, channel](std::unique_ptr<port::Connection>&& socket) {
    FrameConnection& connection = add_connection(channel);
    connection.attach(std::move(socket));
    return &connection;
  };
  const port::ListenOptions limits{.tls = options_.tls,
                                   .connections_max = kListenerConnectionsMax,
                                   .accepts_a_second = kAcceptsASecond,
                                   .open_timeout = kHandshakeTimeout};
  PH_ASSIGN(auto listener, network_.listen(at, limits, accept));
  listeners_.push_back(std::move(listener));
  return {};
}

FrameConnection* SocketTransport::dial(const Remote& to, Channel channel, uint16_t port) {
  FrameConnection& connection = add_connection(channel);
  connection.set_node(to.node);
  connection.attach(network_.connect({to.dials_shared ? to.shared_host : to.options.metadata.host, port},
                                     {.tls = options_.tls, .server_name = to.options.name}, connection));
  return &connection;
}

void SocketTransport::on_open(FrameConnection& from) {
  if (from.node() == 0) return;
  Remote& r = remote(from.node());
  if (const std::string fault = certificate_fault(options_, from.socket().peer(), r.options.name); !fault.empty())
    return on_fault(from, fault);
  if (from.socket().peer().encrypted) r.detector.on_bytes(from.channel(), loop_.now());  // those of TLS
  if (r.step == Step::dialing) r.step = Step::asking;
  send_hello(r, from);
}

void SocketTransport::send_hello(Remote& to, FrameConnection& on) {
  if (on.channel() == Channel::metadata) to.number = ++last_number_;
  on.send_frame(peer::Hello{.features = peer::kFeatures,
                            .channel = static_cast<uint8_t>(on.channel()),
                            .cluster = options_.cluster_name,
                            .name = options_.node_name,
                            .to = to.options.name,
                            .version = options_.version,
                            .node = options_.node_id,
                            .incarnation = incarnation_,
                            .number = to.number,
                            .messages_port = listeners_.back()->local().port,
                            .clock = loop_.wall_now()});
}

bool same_process(const peer::Hello& a, const peer::Hello& b) {
  return a.node == b.node && a.incarnation == b.incarnation;
}

void SocketTransport::on_hello(FrameConnection& from, const peer::Hello& hello) {
  if (const std::string fault = hello_fault(options_, from.socket().peer(), hello); !fault.empty())
    return on_fault(from, fault);
  if (hello.channel != static_cast<uint8_t>(from.channel()))
    return on_fault(from, "cluster.peers must have the port of cluster.bind of node " + options_.node_name);
  Remote& r = remote(peer_number(options_, hello.name));
  for (const Remote& other : remotes_)
    if (&other != &r && other.step >= Step::joining && other.hello.node == hello.node)
      return on_fault(
          from, "node " + hello.name + " has the node id of node " + other.options.name + ": a data_dir was copied");
  if (from.node() != 0) {
    if (from.node() != r.node || r.step != Step::asking) return on_fault(from, "unexpected HELLO");
    r.hello = hello;
    r.step = Step::joining;
    r.messages = dial(r, Channel::messages, hello.messages_port);
    return;
  }
  if (!from.socket().authenticated(hello.name)) return from.refuse({true, "too many connections"});
  if (from.channel() == Channel::metadata) return accept_metadata(r, from, hello);
  if (r.step != Step::awaiting || !same_process(hello, r.hello) || hello.number != r.hello.number) return from.close();
  from.set_node(r.node);
  r.messages = &from;
  establish(r);
}

void SocketTransport::accept_metadata(Remote& r, FrameConnection& from, const peer::Hello& hello) {
  if (same_process(hello, r.hello) && hello.number <= r.hello.number) return from.close();
  if (r.step == Step::asking && options_.node_name < hello.name) return from.close();
  if (!same_process(hello, r.hello) && r.detector.reached(loop_.now())) {
    send_heartbeat(r);  // if the host has restarted, it resets the old connections
    const std::string reason = "another process with the name " + hello.name + " is connected";
    if (std::exchange(r.refusal, reason) != reason)
      log_warn("cluster_peer_refused", {{"address", from.socket().peer().address}, {"reason", reason}});
    return from.refuse({true, reason});
  }
  if (r.step != Step::idle) disconnect(r, "the peer has opened a new connection");
  from.set_node(r.node);
  r.metadata = &from;
  r.hello = hello;
  r.step = Step::awaiting;
  r.detector.on_bytes(Channel::metadata, loop_.now());
  send_hello(r, from);
  report(r);
}

void SocketTransport::establish(Remote& r) {
  r.port_closed = false;  // a peer that has refused our last attempt may have started since, and dialed this node
  r.step = Step::connected;
  r.refusal.clear();
  r.metadata->allow_packets();
  r.messages->allow_packets();
  r.detector.on_connected(loop_.now());
  r.seen_host = port::parse_endpoint(r.metadata->socket().peer().address).value_or(port::Endpoint{}).host;
  r.shared_until = {};
  send_heartbeat(r);
  for (const Remote& other : remotes_)  // at once, because this peer may be the next one to restart
    if (other.step != Step::connected && !other.options.name.empty())
      r.metadata->send_frame(peer::Probe{other.options.name});
  report(r);
}

// --- input

void SocketTransport::on_bytes(FrameConnection& from) {
  if (from.node() == 0) return;
  Remote& r = remote(from.node());
  r.detector.on_bytes(from.channel(), loop_.now());
  report(r);
}

void SocketTransport::on_packet(FrameConnection& from, ByteView packet) {
  handler_.on_packet(from.node(), from.channel(), packet);
}

void SocketTransport::on_frame(FrameConnection& from, const peer::ControlFrame& frame) {
  if (const auto* hello = std::get_if<peer::Hello>(&frame)) return on_hello(from, *hello);
  if (const auto* inquiry = std::get_if<peer::Inquiry>(&frame)) return on_inquiry(from, *inquiry);
  const auto* refusal = std::get_if<peer::Refuse>(&frame);
  if (from.node() == 0) return on_fault(from, refusal ? "refused: " + printable(refusal->reason) : "no HELLO");
  Remote& r = remote(from.node());
  if (refusal) return on_refused(r, *refusal);
  if (r.step == Step::joining && r.messages->is_open()) establish(r);
  if (!from.is_open()) return;  // the handler has reset the peer
  if (r.step != Step::connected) return on_fault(from, "frame before the end of the handshake");
  on_control(r, from, frame);
  report(r);
}

void SocketTransport::on_inquiry(FrameConnection& from, const peer::Inquiry& inquiry) {
  const std::weak_ptr<void> waits = from.begin_inquiry();
  if (waits.expired() || from.node() != 0 || from.channel() != Channel::metadata || !options_.on_inquiry)
    return on_fault(from, "unexpected INQUIRY");
  options_.on_inquiry(from.socket().peer(), inquiry.bytes, [&loop = loop_, &from, waits](std::string bytes) {
    loop.post([&from, waits, answer = peer::Inquiry{std::move(bytes)}] {
      if (waits.expired() || !from.is_open() || from.node() != 0) return;
      from.send_frame(answer);
      from.close(kStopLinger);
    });
  });
}

void SocketTransport::on_control(Remote& r, FrameConnection& from, const peer::ControlFrame& frame) {
  const Instant now = loop_.now();
  if (const auto* heartbeat = std::get_if<peer::Heartbeat>(&frame)) {
    r.detector.on_heartbeat(*heartbeat, now, loop_.wall_now());
  } else if (const auto* probe = std::get_if<peer::Probe>(&frame)) {
    const uint32_t node = peer_number(options_, probe->name);
    const bool reached = node != 0 && remote(node).detector.reached(now);
    from.send_frame(peer::Probed{reached, probe->name, reached ? remote(node).seen_host : std::string()});
  } else if (const auto* answer = std::get_if<peer::Probed>(&frame)) {
    if (const uint32_t node = peer_number(options_, answer->name)) {
      remote(node).detector.on_probed(r.options.name, answer->reached, now);
      on_shared_host(remote(node), answer->host);
    }
  }
}

void SocketTransport::on_shared_host(Remote& r, const std::string& host) {
  if (host.empty() || port::Endpoint{host}.is_local() || host == r.options.metadata.host || r.step > Step::dialing)
    return;
  const bool first = std::exchange(r.shared_until, loop_.now() + kSharedHostLife) <= loop_.now();
  r.shared_host = host;
  if (!first) return;
  r.dials_shared = false;
  if (r.step == Step::dialing) disconnect(r, "another node reaches it at " + printable(host));  // saves the timeout
}

// --- failures

void SocketTransport::on_refused(Remote& r, const peer::Refuse& refusal) {
  const bool repeated = std::exchange(r.refusal, refusal.reason) == refusal.reason;
  if (!repeated) log_warn("cluster_refused_by_peer", {{"peer", r.options.name}, {"reason", refusal.reason}});
  if (!refusal.temporary) r.dial_at = loop_.now() + kDialIntervalAfterRefusal;
  disconnect(r, "refused by the peer: " + printable(refusal.reason), !refusal.temporary);
  report(r);
}

void SocketTransport::on_fault(FrameConnection& from, const std::string& reason) {
  Remote* const r = from.node() == 0 ? nullptr : &remote(from.node());
  if (r && r->step == Step::connected) return reset(r->node, reason);
  if (std::exchange(r ? r->refusal : refusal_, reason) != reason)
    log_warn("cluster_peer_refused", {{"address", from.socket().peer().address}, {"reason", reason}});
  from.refuse({false, reason});
  if (!r) return;
  r->dial_at = loop_.now() + kDialIntervalAfterRefusal;
  disconnect(*r, reason, true);
  report(*r);
}

void SocketTransport::on_close(FrameConnection& from, const Error& why) {
  if (from.node() == 0) return;
  Remote& r = remote(from.node());
  std::string cause = port::connection_cause(why);
  if (r.step == Step::joining && &from == r.messages) {
    cause = "port " + std::to_string(r.hello.messages_port) + " for messages: " + cause;
    r.metadata->refuse({true, cause});
  }
  if (why.code == port::net_errors::tls && r.step != Step::connected)
    r.dial_at = loop_.now() + kDialIntervalAfterRefusal;
  disconnect(r, std::move(cause), why.code == port::net_errors::refused);
  r.port_closed = why.code == port::net_errors::refused;
  report(r);
}

/// Closes the connections to a peer. The caller calls report(), now or later.
void SocketTransport::disconnect(Remote& r, std::string cause, bool certain) {
  for (FrameConnection* connection : {r.metadata, r.messages})
    if (connection) connection->close();
  r.metadata = r.messages = nullptr;
  r.step = Step::idle;
  r.port_closed = false;
  r.seen_host.clear();
  r.detector.on_failure(std::move(cause), certain, loop_.now());
}

/// Reports changes to the handler, which may call reset() and stop().
void SocketTransport::report(Remote& r) {
  while (!stopped_ && r.reported_connected != (r.step == Step::connected)) {
    r.reported_connected = !r.reported_connected;
    if (r.reported_connected)
      handler_.on_connected(r.node, {r.hello.node, r.hello.incarnation});
    else
      handler_.on_disconnected(r.node);
  }
  const PeerState state = r.detector.state();
  if (stopped_ || std::exchange(r.reported_state, state) == state) return;
  log_write(state == PeerState::up ? LogLevel::info : LogLevel::warn, "cluster_peer_changed",
            {{"peer", r.options.name}, {"state", state_name(state)}, {"cause", r.detector.cause(loop_.now())}});
  handler_.on_state(r.node, state);
}

// --- time

void SocketTransport::tick() {
  tick_timer_->start(Detector::kTickInterval, [this] { tick(); });
  ticked_ += Detector::kTickInterval;
  std::erase_if(connections_, [](const auto& connection) { return connection->has_ended(); });
  expire_handshakes();
  const Instant now = loop_.now();
  for (Remote& r : remotes_) {
    if (r.options.name.empty()) continue;
    r.detector.tick(now);
    if (auto reason = r.detector.timed_out(now)) disconnect(r, std::move(*reason));
    report(r);
    if (stopped_) return;
    if (r.step == Step::idle && now >= r.dial_at) {
      r.dial_at = now + kDialInterval;
      r.step = Step::dialing;
      r.dials_shared = !r.dials_shared && now < r.shared_until;
      r.metadata = dial(r, Channel::metadata, r.options.metadata.port);
    }
    if (r.step == Step::connected && ticked_ % Detector::kHeartbeatInterval == 0s) send_heartbeat(r);
    if (r.detector.state() != PeerState::up && ticked_ % Detector::kProbeInterval == 0s) send_probes(r);
  }
}

void SocketTransport::expire_handshakes() {
  for (const auto& connection : connections_) {
    if (connection->extend_handshake(Detector::kTickInterval) < kHandshakeTimeout) continue;
    connection->close();
    if (connection->node() != 0) disconnect(remote(connection->node()), "no answer to the handshake");
  }
}

void SocketTransport::send_heartbeat(Remote& to) {
  const peer::ControlFrame heartbeat = to.detector.heartbeat(loop_.now(), loop_.wall_now());
  to.metadata->send_frame(heartbeat);
  to.messages->send_frame(heartbeat);
}

/// Asks the next peers in the list whether they reach a node.
void SocketTransport::send_probes(const Remote& about) {
  size_t asked = 0;
  for (size_t i = 0; i < remotes_.size() && asked < kWitnessesMax; ++i) {
    const Remote& witness = remotes_[(about.node + i) % remotes_.size()];
    if (witness.detector.state() != PeerState::up) continue;
    witness.metadata->send_frame(peer::Probe{about.options.name});
    ++asked;
  }
}

}  // namespace

std::unique_ptr<Transport> Transport::make(const Options& options, uint64_t incarnation, port::Loop& loop,
                                           port::Network& network, Handler& handler) {
  return std::make_unique<SocketTransport>(options, incarnation, loop, network, handler);
}

}  // namespace ph::cluster
