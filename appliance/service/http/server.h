// Server: HTTP/1.1 over port::Connection, so over Unix sockets, TCP and TLS. One object for each listener; several may
// share a Router. Loop only.
//
// Order for each request: head, route, screen, caller and role, body, handler. A caller without the role of the route
// gets 401 or 403 before its body is read.
//
// Limits (ServerOptions): connections, in all and of one peer; requests of a peer (429) and of a connection; head (431)
// and body (413); time for a request to arrive, for its handler (504), and for the response to be read. A connection
// that exceeds one is closed after the response. One request of a connection is handled at a time, and its response is
// read before the next one is.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>

#include "base/histogram.h"
#include "base/metrics.h"
#include "base/rate.h"
#include "core/intake/frame_room.h"
#include "port/loop.h"
#include "port/network.h"
#include "service/http/router.h"

namespace ph::http {

struct ServerOptions {
  size_t connections_max = 64;
  size_t connections_of_peer_max = 48;  // of one address, or of one local user other than root
  size_t head_max = 32UL * 1024;
  size_t requests_max = 1000;      // of one connection
  uint64_t requests_a_second = 0;  // of one peer; as many may come at once. 0: no limit
  Duration request_timeout = std::chrono::seconds(10);
  Duration handler_timeout = std::chrono::minutes(2);
  uint64_t read_rate_min =
      16UL * 1024;        // bytes a second at which a client must read its response, after request_timeout
  size_t bodies_max = 0;  // bytes of all bodies that arrive or are handled (frame_room.h). 0: no limit
  Duration room_wait_max = std::chrono::seconds(20);  // then a body gets 503. The wait is no part of request_timeout
  Fields fields = {};                                 // added to each response that does not have them
  /// Returns the refusal of a request, before its credentials are examined. May be null.
  std::function<std::optional<Response>(const Request& request, const port::Peer& peer, const Route& route)> screen =
      {};
  /// Returns the refusal of a request without valid credentials. Null: that of the API.
  std::function<Response(const Request& request, const port::Peer& peer)> unauthorized = {};
  /// Returns whether the caller of a response in parts still has its rights. It is asked once a second for the routes
  /// of the API document; the connection is closed after false. May be null.
  std::function<bool(const Exchange& exchange)> still_permitted = {};
  /// Gets the reason if the server itself refuses a sender: for its protocol, the path of a POST, or the size of its
  /// body. May be null.
  std::function<void(const port::Peer& peer, std::string_view reason)> on_refusal = {};
};

/// Totals since the start.
struct ServerCounters {
  uint64_t requests = 0;
  uint64_t refused_connections = 0;
  uint64_t refused_callers = 0;
  uint64_t limited_requests = 0;
  uint64_t failed_requests = 0;

  using Self = ServerCounters;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::requests, "api_requests", {"api_requests_total", "Requests to the HTTP API."}},
      {&Self::refused_connections,
       "api_refused_connections",
       {"api_refused_connections_total", "Connections refused because the API or their peer had too many."}},
      {&Self::refused_callers,
       "api_refused_callers",
       {"api_refused_callers_total", "Requests with missing or wrong credentials, or without the necessary role."}},
      {&Self::limited_requests,
       "api_limited_requests",
       {"api_limited_requests_total", "Requests that were too large, or too many of one peer."}},
      {&Self::failed_requests, "api_failed_requests", {"api_failed_requests_total", "Responses 500 to 599."}},
  };
};
static_assert(all_declared<ServerCounters>());

/// Authenticates the sender of a request, and calls `done` once, now or later. Role::anyone: the credentials are
/// missing or wrong.
using Authenticate =
    std::function<void(const Request& request, const port::Peer& peer, std::function<void(Caller caller)> done)>;
/// For Unix sockets, whose mode decides which users can connect: each of them is an administrator.
void trust_local_user(const Request& request, const port::Peer& peer, const std::function<void(Caller)>& done);

class ServerConnection;

class Server {
 public:
  /// `router` must outlive the server.
  Server(port::Loop& loop, const Router& router, Authenticate authenticate, ServerOptions options = {});
  /// Closes all connections. Responses that come later are discarded.
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  /// Errors: net.*
  Result<> listen(port::Network& network, const port::Endpoint& at, port::ListenOptions options = {});
  port::Endpoint local() const { return listener_->local(); }
  size_t connections() const { return connections_.size(); }
  const ServerCounters& counters() const { return counters_; }
  /// Returns the number of requests that have got 503 because there was no memory for their bodies.
  uint64_t crowded_out() const { return crowded_out_; }
  /// Returns how long the requests of each route took, from their head until the response was ready or began.
  const std::map<const Route*, DurationHistogram>& durations() const { return durations_; }

 private:
  friend class ServerConnection;
  struct Peer {
    size_t connections = 0;
    SharedRateBucket requests;
  };
  port::ConnectionHandler* accept(std::unique_ptr<port::Connection>&& connection);
  void closed(ServerConnection& connection);
  /// Counts a request of the peer. Returns false if it has sent too many.
  bool admit_request(const std::string& peer);
  /// As FrameRoom::reserve(). If it returns false, the connection must wait for its go_on().
  bool reserve_body(ServerConnection& connection, size_t bytes, size_t size);
  void complete_body(ServerConnection& connection);
  void release_body(ServerConnection& connection);
  void wake_bodies();
  void review_bodies();

  port::Loop& loop_;
  const Router& router_;
  const Authenticate authenticate_;
  const ServerOptions options_;
  std::unordered_map<uint64_t, std::shared_ptr<ServerConnection>> connections_;  // by number
  uint64_t accepted_ = 0;
  relay::FrameRoom bodies_{options_.bodies_max};
  const std::unique_ptr<port::Timer> review_ = loop_.make_timer();
  uint64_t crowded_out_ = 0;
  std::unordered_map<std::string, Peer> peers_;  // with connections, or recent requests
  ServerCounters counters_;
  std::map<const Route*, DurationHistogram> durations_;
  std::unique_ptr<port::Listener> listener_;
};

}  // namespace ph::http
