// Syslog has no acknowledgement. The best substitute: the server's kernel has confirmed the bytes, and the connection
// is still open kSettleTime later. A server that ends without reading them resets the connection, and gets them again.
#include "service/syslog_output/syslog_output.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "core/settings/message_max.h"
#include "core/settings/server_url.h"
#include "service/events/delivery_protocol.h"
#include "service/events/proxy.h"
#include "service/syslog_output/message_writer.h"

namespace ph::relay {
namespace {

constexpr Duration kSettleTime = 500ms;
constexpr Duration kPollInterval = 50ms;
constexpr Duration kFrozenMax = 5min;  // then the connection itself may be dead

/// Has one connection, and goes to the next server when that fails.
class SyslogOutput final : public DeliveryProtocol, private port::ConnectionHandler {
 public:
  explicit SyslogOutput(const OutputContext& context)
      : DeliveryProtocol({.name = "syslog", .failure_log = "syslog_upstream_failed", .splits_events = true},
                         context.upstream.name, context.loop),
        network_(context.network),
        writer_({context.here(), *context.upstream.syslog, context.upstream.envelope,
                 settings::message_max_of(context.upstream)->value}),
        timeout_(context.upstream.request_timeout) {}

  void add_server(const port::Endpoint& at, port::ConnectOptions how) {
    servers.push_back({at.to_string()});
    addresses_.emplace_back(at, std::move(how));
  }

  Instant tend(bool /*busy*/) override {
    const Instant now = loop.now();
    closed_.reset();
    if (!connection_ && servers[server_].not_before <= now) {
      ++servers[server_].attempts;
      connection_ = network_.connect(addresses_[server_].first, addresses_[server_].second, *this);
    }
    if (flights_.empty()) return Instant::max();
    if (const uint64_t acked = connection_->bytes_acked(); std::exchange(acked_, acked) < acked) progress_at_ = now;
    for (Flight& flight : flights_)
      if (flight.end <= acked_) flight.settles_at = std::min(flight.settles_at, now + kSettleTime);
    // TLS adds bytes, so `end` is a lower bound. While the connection is stuck, the last bytes may be missing.
    const bool flows = flights_.back().end <= acked_ || progress_at_ == now;
    for (; flows && !flights_.empty() && flights_.front().settles_at <= now; flights_.pop_front()) {
      connection_->delivered();
      flights_.front().done({});
    }
    if (!flows && now - progress_at_ > timeout_) {
      const std::string reason = "the server has read nothing within the request timeout";
      // The kernel of a frozen server would confirm the first events of each new connection, too.
      if (servers.size() > 1 || connection_->has_other_address() || now - progress_at_ > timeout_ + kFrozenMax)
        fail(reason);
      else if (std::exchange(servers[server_].ready, false))
        server_failed(server_, reason);
    }
    return now + kPollInterval;
  }

  bool reachable() const override { return open_; }
  std::optional<size_t> free_server(size_t /*first*/) override { return open_ ? std::optional(server_) : std::nullopt; }
  void stop() override { connection_.reset(); }

  void send(const post::Request& request, size_t /*server*/, Done done) override {
    Slice frames(writer_.frames_of(request));
    if (flights_.empty()) progress_at_ = loop.now();
    const uint64_t begin = std::max(connection_->bytes_acked(), flights_.empty() ? 0 : flights_.back().end);
    flights_.push_back({begin + frames.size(), std::move(done)});
    connection_->send(std::move(frames));
  }

 private:
  struct Flight {
    uint64_t end = 0;  // in the bytes of the connection
    Done done;
    Instant settles_at = Instant::max();
  };

  void on_open(port::Connection& /*connection*/) override {
    open_ = servers[server_].ready = true;
    acked_ = 0;
    wake();
  }
  port::Consumed on_data(port::Connection& /*connection*/, ByteView bytes) override {
    fail("the server answers, which syslog never does; check the address");
    return {bytes.size(), 0};
  }
  void on_close(port::Connection& /*connection*/, const Error& why) override { fail(port::connection_cause(why)); }

  void fail(const std::string& reason) {
    if (!connection_) return;
    closed_ = std::move(connection_);  // not destroyed inside its own callback
    open_ = servers[server_].ready = false;
    server_failed(std::exchange(server_, (server_ + 1) % servers.size()), reason);
    for (const Flight& flight : std::exchange(flights_, {}))
      flight.done({.outcome = post::Outcome::unanswered, .reason = reason, .uncertain = UINT64_MAX});
  }

  port::Network& network_;
  const SyslogMessageWriter writer_;
  const Duration timeout_;
  std::vector<std::pair<port::Endpoint, port::ConnectOptions>> addresses_;
  size_t server_ = 0;
  std::unique_ptr<port::Connection> connection_, closed_;
  bool open_ = false;
  std::deque<Flight> flights_;
  uint64_t acked_ = 0;
  Instant progress_at_{};
};

}  // namespace

Result<std::unique_ptr<UpstreamOutput>> open_syslog_output(const OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  auto protocol = std::make_unique<SyslogOutput>(context);
  for (const settings::Address& address : from.addresses) {
    const auto url = settings::parse_server_url(address.address, {"syslog", "syslogs"});
    if (!url) return fail(port::net_errors::bad_address, url.error());
    PH_ASSIGN(const port::Endpoint endpoint, port::parse_endpoint(url->address));
    protocol->add_server(endpoint,
                         {url->tls() ? context.tls : nullptr, from.server_name, from.connect_timeout, proxy_of(from)});
  }
  return drive(context, std::move(protocol));
}

}  // namespace ph::relay
