#include "service/broker/listeners.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "service/broker/worker.h"

namespace ph::broker {

static_assert(static_cast<int>(settings::CertificateField::uri) == static_cast<int>(port::CertificateField::uri));

Result<std::vector<port::Endpoint>> Listeners::listen(const std::vector<port::Endpoint>& at, bool joins) {
  const std::vector<ListenerOptions>& listeners = worker_.context().options.listeners;
  const ByRates before = std::exchange(listeners_, {});
  std::vector<port::Endpoint> out;
  Result<> outcome;
  for (size_t i = 0; i < at.size(); ++i) {
    const auto known = before.find(listeners[i].rates);
    const auto listener = known == before.end() ? std::make_shared<ListenerOptions>() : known->second;
    *listener = listeners[i];
    listeners_.emplace(listener->rates, listener);
    // The kernel does not distribute the connections of a Unix socket, so one worker accepts them.
    if (at[i].is_local() && worker_.context().index != 0) {
      out.push_back(at[i]);
      continue;
    }
    if (const auto place = places_.find(at[i]); place != places_.end()) {
      place->second.acceptor->listener = listener;
      place->second.socket->set_options(socket_options(*listener, joins));
      out.push_back(at[i]);
      continue;
    }
    auto opened = open(at[i], listener, joins);
    out.push_back(opened.value_or(at[i]));
    if (!opened) outcome = std::unexpected(std::move(opened).error());
  }
  close_unless([&](const port::Endpoint& place) { return std::ranges::find(out, place) != out.end(); });
  close_connections();
  PH_TRY(std::move(outcome));
  return out;
}

port::ListenOptions Listeners::socket_options(const ListenerOptions& from, bool joins) const {
  port::ListenOptions options;
  options.tls = from.tls_context;
  options.connections_max = from.connections_max;
  options.live = from.rates->live;
  if (from.protocol == settings::ListenerProtocol::ws) options.websocket_path = from.path;
  options.defer_accept = true;
  options.proxy_protocol = from.proxy_protocol.on;
  options.proxies = from.proxy_protocol.proxies;
  options.certificate_field = static_cast<port::CertificateField>(from.certificate_field);
  options.reuse_port = true;  // of the workers, and of a later listener whose address includes this one
  options.joins = joins;
  options.open_timeout = worker_.context().options.channel.connect_timeout;
  options.websocket_origins = from.origins;
  return options;
}

Result<port::Endpoint> Listeners::open(const port::Endpoint& at, std::shared_ptr<const ListenerOptions> listener,
                                       bool joins) {
  const port::ListenOptions options = socket_options(*listener, joins);
  const auto acceptor = std::make_shared<Acceptor>(std::move(listener));
  PH_ASSIGN(auto socket, network_.listen(at, options, [this, acceptor](std::unique_ptr<port::Connection>&& connection) {
    return accept(std::move(connection), *acceptor);
  }));
  const port::Endpoint local = socket->local();
  if (worker_.context().index == 0)
    log_info("mqtt_listening",
             {{"name", acceptor->listener->name}, {"address", local.to_string()}, {"tls", options.tls != nullptr}});
  places_.insert_or_assign(local, Place{acceptor, std::move(socket)});
  return local;
}

void Listeners::close() {
  close_unless([](const port::Endpoint&) { return false; });
}

void Listeners::close_unless(const std::function<bool(const port::Endpoint& at)>& used) {
  std::erase_if(places_, [&](auto& place) {
    if (used(place.first)) return false;
    place.second.acceptor->listener = nullptr;
    return true;
  });
}

/// Closes the connections of removed listeners.
void Listeners::close_connections() {
  std::vector<uint64_t> removed;
  for (const auto& [id, connection] : worker_.connections().all())
    if (!connection->listener->for_gateways && !listeners_.contains(connection->listener->rates)) removed.push_back(id);
  for (const uint64_t id : removed)
    if (ClientConnection* const connection = worker_.connections().find(id))
      connection->visit.dismiss(Cause::listener_removed);
}

port::ConnectionHandler* Listeners::accept(std::unique_ptr<port::Connection>&& socket, const Acceptor& acceptor) {
  WorkerContext& context = worker_.context();
  const Instant now = context.loop.now();
  if (context.stopping || !acceptor.listener) return nullptr;
  const ListenerOptions& listener = *acceptor.listener;
  if (!listener.rates->connections.try_take(listener.connect_rate_max, now)) {
    context.counters.connections_over_rate.add();
    context.log(Cause::connect_rate, {{}, socket->peer().address});
    return nullptr;
  }
  // The timeout of CONNECT includes the time for TLS and WebSocket.
  const Instant since = socket->peer().accepted == Instant{} ? now : socket->peer().accepted;
  Connections& connections = worker_.connections();
  return &connections.add(
      std::make_unique<ClientConnection>(worker_, connections.next_id(), std::move(socket), acceptor.listener, since));
}

}  // namespace ph::broker
