#include "node/broker_options.h"

#include <algorithm>

#include "core/settings/paths.h"

namespace ph::node {
namespace {

/// Returns a limit of one user or address: as configured, or, if that is 0, this percentage of the limit of all, but
/// not less than 1000.
uint64_t part_of(uint64_t all, uint64_t configured, uint64_t percent) {
  return configured != 0 ? configured : std::max<uint64_t>(all * percent / 100, 1000);
}

void set_limits(const settings::Broker& from, broker::BrokerOptions& out) {
  static_cast<settings::BrokerLimits&>(out) = from;
  static_cast<session::ConnectionLimits&>(out.channel) = from;
  static_cast<session::QueueLimits&>(out.session) = from;
  out.batch_linger = 5ms;
  // Otherwise a single large message would disconnect its subscriber, again after each reconnect.
  out.output_max = std::max<size_t>(out.output_max, 2 * from.packet_max.value);
  out.retained_messages_per_user_max = part_of(from.retained_max, from.retained_per_user_max, 80);
  out.retained_bytes_per_user_max = out.retained_bytes_max * 80 / 100;
  out.sessions = {from.sessions_max, part_of(from.sessions_max, from.sessions_per_user_max, 80),
                  part_of(from.sessions_max, from.sessions_per_address_max, 50)};
}

broker::HttpCheckOptions http_options(const settings::HttpServer& from, std::shared_ptr<port::TlsContext> tls) {
  broker::HttpCheckOptions out;
  static_cast<settings::HttpServer&>(out) = from;
  if (const auto at = port::parse_endpoint(from.address)) out.endpoint = *at;  // checked with the settings
  out.tls_context = std::move(tls);
  return out;
}

void set_security(const settings::Access& from, const BrokerTls& tls, broker::BrokerOptions& out) {
  out.security.order = from.authn.order;
  out.security.flapping = from.flapping;
  out.channel.enhanced_auth = true;
  if (from.http) out.security.http = http_options(*from.http, tls.authentication_server);
  if (from.http_authz) {
    static_cast<settings::AuthzResponses&>(out.security.authorizer) = *from.http_authz;
    out.security.authorizer.http = http_options(*from.http_authz, tls.authorization_server);
    out.channel.asks_first = true;
  }
  if (from.overload.enable) out.overload.lag_max = from.overload.lag_max;
}

Result<broker::ListenerOptions> listener_options(const settings::Listener& from, const BrokerTls& tls) {
  broker::ListenerOptions out;
  static_cast<settings::Listener&>(out) = from;
  PH_ASSIGN(out.endpoint, port::parse_endpoint(from.bind));
  if (tls.listener) out.tls_context = tls.listener(from);
  return out;
}

/// Lets `localhost` leave one of its addresses to another listener that has it as a number. 0.4.0 bound only one
/// address of a name, so its users added such a listener for the other one.
void divide_localhost(std::vector<broker::ListenerOptions>& listeners) {
  for (broker::ListenerOptions& listener : listeners) {
    port::Endpoint& at = listener.endpoint;
    if (at.host != "localhost" || at.port == 0) continue;
    const auto taken = [&](const char* host) {
      return std::ranges::count(listeners, port::Endpoint{host, at.port}, &broker::ListenerOptions::endpoint) > 0;
    };
    if (const bool v6 = taken("::1"); v6 != (taken("127.0.0.1") || taken("0.0.0.0")))
      at.host = v6 ? "127.0.0.1" : "::1";
  }
}

/// Returns the listener for `posthouse publish` and `subscribe`.
broker::ListenerOptions operators_listener(const std::string& socket) {
  constexpr uint32_t kConnectionsMax = 64;
  broker::ListenerOptions out({socket, 0}, nullptr, kConnectionsMax, true);
  out.for_operators = true;
  return out;
}

/// Returns the listener behind the path /mqtt of the API. Its clients always need credentials.
broker::ListenerOptions dashboard_listener(const std::string& socket) {
  constexpr uint32_t kConnectionsMax = 16;
  broker::ListenerOptions out({socket, 0}, nullptr, kConnectionsMax, false);
  out.protocol = settings::ListenerProtocol::ws;
  out.path = "/mqtt";
  out.proxy_protocol.on = true;
  return out;
}

}  // namespace

Result<broker::BrokerOptions> broker_options(const settings::Settings& settings, const BrokerTls& tls) {
  broker::BrokerOptions out;
  set_limits(settings.broker, out);
  set_security(settings.broker.access, tls, out);
  for (const auto& l : settings.listeners) {
    PH_ASSIGN(auto listener, listener_options(l, tls));
    out.listeners.push_back(std::move(listener));
  }
  divide_localhost(out.listeners);
  if (const std::string socket = settings::mqtt_socket(settings.api.socket); !socket.empty())
    out.listeners.push_back(operators_listener(socket));
  if (const std::string socket = settings::websocket_socket(settings.api.socket);
      !socket.empty() && !settings.api.bind.empty())
    out.listeners.push_back(dashboard_listener(socket));
  out.node_name = settings.node.name;
  return out;
}

}  // namespace ph::node
