#include "service/members/etcd_tunnel.h"

#include <algorithm>

#include "base/log.h"
#include "core/members/etcd_plan.h"

namespace ph::members {
namespace {

constexpr size_t kUnsentMax = 256UL * 1024;  // of one direction; above it the source is not read
constexpr size_t kTunnelConnectionsMax = 512;
constexpr size_t kTunnelAcceptsASecond = 200;
constexpr Duration kTunnelOpenTimeout = 10s;
constexpr Duration kTunnelLinger = 5s;
constexpr Duration kRedialPause = 500ms;  // etcd dials 20 times a second, and each attempt can cost a TLS handshake

}  // namespace

/// An accepted connection and the connection that continues it.
class EtcdTunnel::Pipe {
 public:
  /// `to` is the ticket of the core that the local member has dialed; 0 for a connection from the network.
  Pipe(EtcdTunnel& tunnel, std::unique_ptr<port::Connection> accepted, uint64_t to)
      : tunnel_(tunnel), outgoing_(to != 0), ticket_(to) {
    accepted_.socket = std::move(accepted);
  }
  port::ConnectionHandler& handler() { return accepted_; }
  bool obsolete() const { return (!accepted_.live() && !dialed_.live()) || (ticket_ != 0 && core_lost()); }

 private:
  struct End final : port::ConnectionHandler {
    explicit End(Pipe& owner) : pipe(owner) {}
    End& other() { return this == &pipe.accepted_ ? pipe.dialed_ : pipe.accepted_; }
    bool live() const { return socket && !closed; }

    void on_open(port::Connection&) override { this == &pipe.accepted_ ? pipe.dial() : pipe.establish(); }
    port::Consumed on_data(port::Connection&, ByteView bytes) override {
      if (!pipe.established_) return {};
      received = true;
      if (!other().live()) return {bytes.size()};
      other().socket->send(Slice(std::string(bytes)));
      if (other().socket->unsent_bytes() > kUnsentMax) {
        socket->pause_reading(true);
        other().socket->notify_below(kUnsentMax / 2);
      }
      return {bytes.size()};
    }
    void on_drained(port::Connection&) override {
      if (other().live()) other().socket->pause_reading(false);
    }
    void on_close(port::Connection&, const Error&) override {
      closed = true;
      if (this == &pipe.dialed_ && !pipe.established_) pipe.change_host();
      if (!other().live()) return;
      other().socket->close(kTunnelLinger);
      if (this == &pipe.dialed_ && !received) pipe.pause_dialing();
    }

    Pipe& pipe;
    std::unique_ptr<port::Connection> socket;
    bool received = false;
    bool closed = false;
  };

  /// Returns true if the other core was removed, or has gone down since the pipe opened. After a partition of a minute,
  /// TCP would need up to another minute to retransmit.
  bool core_lost() const {
    const Member* const other = tunnel_.core(ticket_);
    const port::Peers::Node* const node = other ? tunnel_.context_.hooks.peers->find(other->name) : nullptr;
    return !other || (node && node->down && node->since > opened_);
  }

  /// Returns the ticket of the core at the other end; 0 after closing the connection of another node.
  uint64_t identify(port::Connection& socket) {
    const port::Peer& other = socket.peer();
    const Member* const member = tunnel_.context_.roster().find(other.certificate_name);
    if (other.certificate_role == port::CertificateRole::node && member && tunnel_.core(member->ticket) &&
        (outgoing_ ? member->ticket == ticket_ : socket.authenticated(member->name)))
      return member->ticket;
    ++tunnel_.context_.refused;
    log_warn("etcd_peer_refused", {{"address", other.address}, {"certificate", other.certificate_name}});
    socket.close({});
    return 0;
  }

  void dial() {
    Context& context = tunnel_.context_;
    if (!outgoing_) ticket_ = identify(*accepted_.socket);
    const Member* const other = tunnel_.core(ticket_);
    if (!other) return accepted_.socket->close({});
    accepted_.socket->pause_reading(true);
    if (outgoing_) {
      // Unauthenticated connections count for their local user, who would lose access to the API's socket.
      accepted_.socket->authenticated("etcd");
      // DNS may be stale, and behind NAT the address of the hub's connection may accept none.
      Address at = context.address_of(*other);
      const auto exit = tunnel_.exits_.find(ticket_);
      const std::string seen = context.hooks.seen_host(other->name);
      used_seen_host_ = !seen.empty() && exit != tunnel_.exits_.end() && exit->second.uses_seen_host;
      if (used_seen_host_) at.host = seen;
      dialed_.socket = context.network.connect({at.host, at.etcd_port},
                                               {.tls = context.options.tls,
                                                .server_name = other->name,
                                                .connect_timeout = context.options.cluster.store.election_timeout},
                                               dialed_);
    } else {
      dialed_.socket =
          context.network.connect({context.sockets + "/" + etcd_socket(context.self()->ticket)}, {}, dialed_);
    }
  }

  void establish() {
    established_ = !outgoing_ || identify(*dialed_.socket) != 0;
    if (established_ && accepted_.live()) accepted_.socket->pause_reading(false);
  }

  void pause_dialing() {
    if (const auto exit = tunnel_.exits_.find(ticket_); outgoing_ && exit != tunnel_.exits_.end())
      exit->second.dial_at = tunnel_.context_.loop.now() + kRedialPause;
  }

  void change_host() {
    if (const auto exit = tunnel_.exits_.find(ticket_); outgoing_ && exit != tunnel_.exits_.end())
      exit->second.uses_seen_host = !used_seen_host_;
  }

  EtcdTunnel& tunnel_;
  const bool outgoing_;
  const Instant opened_ = tunnel_.context_.loop.now();
  uint64_t ticket_;  // of the other core; 0: not identified
  bool established_ = false;
  bool used_seen_host_ = false;
  End accepted_{*this};
  End dialed_{*this};
};

EtcdTunnel::EtcdTunnel(Context& context) : context_(context) {}
EtcdTunnel::~EtcdTunnel() = default;

/// Returns the other core with this ticket, or null.
const Member* EtcdTunnel::core(uint64_t ticket) const {
  if (ticket == 0 || !context_.self() || context_.self()->ticket == ticket) return nullptr;
  const auto found = std::ranges::find(context_.roster().members, ticket, &Member::ticket);
  return found == context_.roster().members.end() ? nullptr : &*found;
}

Result<std::unique_ptr<port::Listener>> EtcdTunnel::listen(const port::Endpoint& at, port::ListenOptions options,
                                                           uint64_t to) {
  options.connections_max = kTunnelConnectionsMax;
  return context_.network.listen(
      at, std::move(options), [this, to](std::unique_ptr<port::Connection>&& socket) -> port::ConnectionHandler* {
        if (to != 0 && context_.loop.now() < exits_.at(to).dial_at) return nullptr;
        return &pipes_.emplace_back(std::make_unique<Pipe>(*this, std::move(socket), to))->handler();
      });
}

Result<> EtcdTunnel::update() {
  std::erase_if(pipes_, [](const auto& pipe) { return pipe->obsolete(); });
  std::erase_if(exits_, [this](const auto& exit) { return !core(exit.first); });
  for (const Member& member : context_.roster().members) {
    if (!core(member.ticket) || exits_.contains(member.ticket)) continue;
    PH_ASSIGN(exits_[member.ticket].listener,
              listen({context_.sockets + "/" + etcd_socket(member.ticket)}, {}, member.ticket));
  }
  if (entrance_) return {};
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(context_.options.cluster.store_address()));
  const port::ListenOptions options{
      .tls = context_.options.tls, .accepts_a_second = kTunnelAcceptsASecond, .open_timeout = kTunnelOpenTimeout};
  PH_ASSIGN(entrance_, listen(at, options, 0));
  return {};
}

void EtcdTunnel::close() {
  pipes_.clear();
  exits_.clear();
  entrance_.reset();
}

}  // namespace ph::members
