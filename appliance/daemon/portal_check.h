// PortalCheck: tells the self-test whether a captive portal answers in place of a server of plain HTTP. An idle
// upstream cannot know that, because it only opens connections. Event plane's loop.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "daemon/path_probe.h"
#include "service/events/proxy.h"

namespace ph {

class PortalCheck final : private port::ConnectionHandler {
 public:
  /// Returns null if the first server of the upstream does not use plain HTTP. Otherwise calls `done` once, later, with
  /// the sign of a portal or an empty text. The upstream itself reports all other faults.
  static std::unique_ptr<PortalCheck> start(port::Loop& loop, port::Network& network,
                                            const settings::Upstream& upstream, Duration timeout,
                                            PathProbe::Done done) {
    const auto url = settings::parse_server_url(upstream.addresses.front().address, {"http"});
    const auto to = port::parse_endpoint(url ? url->address : "");
    if (upstream.protocol != settings::Protocol::http || !to) return nullptr;
    auto out = std::make_unique<PortalCheck>(loop, upstream, std::move(done));
    out->timer_->start(timeout, [check = out.get()] { check->end({}); });
    out->connection_ = network.connect(*to, {.connect_timeout = timeout, .proxy = relay::proxy_of(upstream)}, *out);
    return out;
  }

  PortalCheck(port::Loop& loop, const settings::Upstream& upstream, PathProbe::Done done)
      : done_(std::move(done)),
        probe_(loop, upstream, upstream.addresses.front().address, {},
               [this](const std::string& fault) { end(probe_.met_portal() ? fault : ""); }),
        timer_(loop.make_timer()) {}

 private:
  void on_open(port::Connection& connection) override { probe_.start(connection); }
  port::Consumed on_data(port::Connection&, ByteView bytes) override { return {probe_.on_data(bytes), 0}; }
  void on_close(port::Connection&, const Error& why) override { probe_.started() ? probe_.on_close(why) : end({}); }
  void end(const std::string& sign) {
    if (!done_) return;
    connection_->close();
    std::exchange(done_, nullptr)(sign);
  }

  PathProbe::Done done_;
  PathProbe probe_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Connection> connection_;
};

}  // namespace ph
