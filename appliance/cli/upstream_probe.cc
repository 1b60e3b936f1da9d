#include "cli/upstream_probe.h"

#include <algorithm>
#include <boost/json.hpp>
#include <memory>

#include "base/printable.h"
#include "core/fleet/messages.h"
#include "core/settings/server_url.h"
#include "daemon/daemon.h"
#include "daemon/path_probe.h"
#include "io/loop.h"
#include "io/proxy_variables.h"
#include "service/events/proxy.h"
#include "service/link/handshake.h"

namespace ph::cli {
namespace {

constexpr Duration kRefusalTime = 500ms;  // in which a server closes a connection that it does not accept
constexpr Duration kGreetingTime = 8s;
constexpr const char* kNoLinkPort = "is this the port of `receiver.link`?";

/// Connects to a receiver. A server that requires another authority closes the connection soon.
///
/// An MQTT listener, the API and a link that expects TLS all accept a connection and then wait, so an open connection
/// proves nothing about a link. The probe therefore waits for the receiver's HELLO. It sends none itself: with the
/// node's id it would displace the running node, and with another id it would appear as a second gateway. It sends a
/// request instead, for which the receiver checks the certificate in the same way.
class ConnectionProbe final : public port::ConnectionHandler {
 public:
  ConnectionProbe(port::Loop& loop, std::string node, const settings::Upstream& upstream, std::string address)
      : node_(std::move(node)),
        upstream_(upstream.name),
        address_(std::move(address)),
        advice_(relay::proxy_advice(upstream, io::ignored_proxy_variables())),
        path_(loop, upstream, address_, node_, [this](const std::string& fault) { end(fault); }),
        timer_(loop.make_timer()),
        is_link_(upstream.protocol == settings::Protocol::link) {}

  /// `at`: "host:port" of the address, which may be a URL.
  void start(port::Network& network, std::string_view at, const port::ConnectOptions& options) {
    const auto to = port::parse_endpoint(at);
    if (!to) return end(to.error().detail);
    connection_ = network.connect(*to, options, *this);
  }
  bool done() const { return done_; }
  bool connected() const { return done_ && fault_.empty(); }
  boost::json::object row() const {
    return {{"upstream", upstream_},
            {"address", address_},
            {"connected", connected()},
            {"result", !connected()    ? fault_ + (advice_.empty() ? "" : "; " + advice_)
                       : name_.empty() ? "connected, without TLS"
                                       : "connected to " + name_}};
  }

  void on_open(port::Connection& connection) override {
    name_ = connection.peer().certificate_name;
    if (!is_link_) return timer_->start(kRefusalTime, [this] { accepted(); });
    timer_->start(kGreetingTime, [this] { greeted_ ? accepted() : end("connected, but no greeting: " + advice()); });
    // With this count of hops, a relay answers itself.
    const link::Ask ask{
        .id = 1, .hops = limits::kHopsMax, .origin = node_, .body = peer::pack(fleet::StandingRequest{})};
    relay::send_frame(connection, link::encode(ask));
  }
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override {
    if (path_.started()) return {path_.on_data(bytes), 0};
    if (!is_link_ && bytes.starts_with("HTTP/")) end("a web server answers unasked: is this a captive portal?");
    size_t taken = 0;
    while (is_link_ && !done_ && !path_.started()) {
      const auto next = link::decode(bytes.substr(taken));
      if (!next) {
        end("the peer speaks another protocol: " + advice());
      } else if (next->consumed == 0) {
        return {taken, next->wanted};
      } else {
        taken += next->consumed;
        if (const auto* const frame = std::get_if<link::Frame>(&next->frame)) on_frame(*frame, connection.peer());
      }
    }
    return {bytes.size(), 0};
  }
  void on_close(port::Connection&, const Error& why) override {
    if (path_.started()) return path_.on_close(why);
    const bool opened = timer_->pending();
    if (opened && is_link_ && !greeted_) return end("closed without a greeting: " + advice());
    end(opened ? "closed by the receiver: is this the right port, does it use TLS, and does it accept this node's "
                 "certificate?"
               : port::connection_cause(why));
  }

 private:
  std::string advice() const {
    return std::string(kNoLinkPort) +
           (name_.empty() ? " If it uses TLS, this node needs [tls]" : " Does it accept this node's certificate?");
  }
  void on_frame(const link::Frame& frame, const port::Peer& peer) {
    if (const auto* const hello = std::get_if<link::Hello>(&frame)) {
      greeted_ = true;
      std::string fault = relay::handshake_fault(*hello, peer, {});
      if (fault.empty()) fault = relay::outdated_receiver(*hello);
      // Without TLS, a receiver has no certificate to check, and answers no request.
      if (!fault.empty()) return end(printable(fault));
      if (!peer.encrypted) accepted();
    } else if (const auto* const answer = std::get_if<link::Answer>(&frame)) {
      const bool refused = answer->status == link::Answer::Status::refused && !answer->body.contains("too many relays");
      refused ? end("refused by the receiver: " + printable(answer->body)) : accepted();
    }
  }
  void accepted() {
    timer_->cancel();
    path_.start(*connection_);
  }
  void end(std::string fault) {
    if (done_) return;
    done_ = true;
    fault_ = std::move(fault);
    timer_->cancel();
  }

  std::string node_, upstream_, address_, advice_, name_, fault_;
  PathProbe path_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Connection> connection_;
  const bool is_link_;
  bool greeted_ = false;
  bool done_ = false;
};

/// A node raises its timeouts on a slow link, but the check has only one attempt.
constexpr Duration kSlowConnectTimeout = 8s;

/// Begins to connect to the receiver at `address`.
void start_probe(ConnectionProbe& probe, const settings::Upstream& upstream, const std::string& address,
                 const TlsContexts& tls, port::Network& network) {
  port::ConnectOptions options{.server_name = upstream.server_name,
                               .connect_timeout = std::max(upstream.connect_timeout, kSlowConnectTimeout),
                               .proxy = relay::proxy_of(upstream),
                               .handshake_timeout = 2 * io::kHandshakeTimeout};
  const auto use_tls = [&](const TlsUse& use) {
    if (const auto found = tls.find(use); found != tls.end()) options.tls = found->second;
  };
  if (!settings::has_servers(upstream.protocol)) {
    if (upstream.tls.value_or(false)) use_tls({});
    return probe.start(network, address, options);
  }
  const auto url = settings::parse_server_url(address);
  if (url && url->tls()) use_tls({.by = TlsUse::By::upstream, .name = upstream.name});
  probe.start(network, url ? url->address : address, options);
}

}  // namespace

Result<boost::json::array> try_receivers(const settings::Settings& settings) {
  PH_ASSIGN(const TlsContexts tls, read_tls(settings));
  io::IoLoop loop;
  std::vector<std::unique_ptr<ConnectionProbe>> probes;
  Duration longest = kSlowConnectTimeout;
  for (const settings::Upstream& upstream : settings.upstreams)
    for (const settings::Address& address : upstream.addresses) {
      probes.push_back(std::make_unique<ConnectionProbe>(loop, settings.node.name, upstream, address.address));
      start_probe(*probes.back(), upstream, address.address, tls, loop);
      longest = std::max(longest, upstream.connect_timeout);
    }
  const auto done = [&] { return std::ranges::all_of(probes, [](const auto& probe) { return probe->done(); }); };
  loop.run_until(done,
                 port::kLookupTimeout + longest + 3 * io::kHandshakeTimeout + kGreetingTime + PathProbe::kTimeout);
  boost::json::array rows;
  for (const auto& probe : probes) rows.push_back(probe->row());
  return rows;
}

}  // namespace ph::cli
