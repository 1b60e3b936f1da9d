#include "service/http/server.h"

#include "base/log.h"
#include "core/security/peer_network.h"
#include "service/http/server_connection.h"

namespace ph::http {
namespace {

constexpr size_t kPeersMax = 1000;

}  // namespace

void trust_local_user(const Request&, const port::Peer& peer, const std::function<void(Caller)>& done) {
  done({peer.user ? Role::administrator : Role::anyone, peer.address});
}

Server::Server(port::Loop& loop, const Router& router, Authenticate authenticate, ServerOptions options)
    : loop_(loop), router_(router), authenticate_(std::move(authenticate)), options_(options) {}

Server::~Server() {
  listener_.reset();
  for (const auto& [_, connection] : std::exchange(connections_, {})) connection->detach();
}

Result<> Server::listen(port::Network& network, const port::Endpoint& at, port::ListenOptions options) {
  options.connections_max = options_.connections_max;
  PH_ASSIGN(listener_, network.listen(at, std::move(options), [this](std::unique_ptr<port::Connection>&& connection) {
    return accept(std::move(connection));
  }));
  return {};
}

port::ConnectionHandler* Server::accept(std::unique_ptr<port::Connection>&& connection) {
  const port::Peer& peer = connection->peer();
  const std::string name = security::peer_name(peer.address);
  // Peers without connections are kept for their rates, which are even after a second.
  if (peers_.size() >= kPeersMax) std::erase_if(peers_, [](const auto& p) { return p.second.connections == 0; });
  const auto own = peers_.find(name);
  const bool too_many =
      own != peers_.end() && own->second.connections >= options_.connections_of_peer_max && peer.user != 0;
  if (connections_.size() >= options_.connections_max || too_many) {
    ++counters_.refused_connections;
    log_warn("http_connection_refused_full", {{"listener", local().to_string()}, {"peer", peer.address}});
    return nullptr;
  }
  ++peers_[name].connections;
  auto made = std::make_shared<ServerConnection>(*this, ++accepted_, std::move(connection), name);
  ServerConnection* const at = made.get();
  connections_.emplace(accepted_, std::move(made));
  return at;
}

void Server::closed(ServerConnection& connection) {
  --peers_.at(connection.peer_name()).connections;
  release_body(connection);
  connections_.erase(connection.number());
}

bool Server::reserve_body(ServerConnection& connection, size_t bytes, size_t size) {
  if (options_.bodies_max == 0) return true;
  const bool granted = bodies_.reserve(connection.number(), connection.peer_name(), bytes, size);
  if (!bodies_.empty() && !review_->pending()) review_->start(1s, [this] { review_bodies(); });
  wake_bodies();
  return granted;
}

void Server::complete_body(ServerConnection& connection) {
  bodies_.complete(connection.number());
  wake_bodies();
}

void Server::release_body(ServerConnection& connection) {
  bodies_.release(connection.number());
  wake_bodies();
}

void Server::wake_bodies() {
  while (const auto next = bodies_.next()) connections_.at(*next)->go_on();
}

void Server::review_bodies() {
  for (const uint64_t number : bodies_.review())
    connections_.at(number)->crowd_out("the body arrives too slowly, and other requests need its memory");
  wake_bodies();
  if (!bodies_.empty()) review_->start(1s, [this] { review_bodies(); });
}

bool Server::admit_request(const std::string& peer) {
  return peers_.at(peer).requests.try_take(options_.requests_a_second, loop_.now());
}

}  // namespace ph::http
