// Client: sends HTTP requests over port::Network. Loop only.
//
// Each request has a connection of its own. With Destination::keep, a later request to the same server uses the
// connection again. A server may close such a connection at the moment at which a request begins; the request then
// fails.
//
// Limits: the time for a whole exchange, and the length of the response. The caller limits the number of requests.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "codec/http/message.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::http {

namespace client_errors {
inline constexpr ErrorCode timeout{"http.timeout"};
inline constexpr ErrorCode malformed{"http.malformed"};  // the response is not HTTP, or ended early
inline constexpr ErrorCode too_long{"http.too_long"};
}  // namespace client_errors

struct Destination {
  port::Endpoint endpoint;
  std::shared_ptr<port::TlsContext> tls;  // null: plain
  Duration timeout = std::chrono::seconds(5);
  size_t response_max = 1024UL * 1024;
  /// If set, it gets the body of a response with status 200 in parts, as they arrive; Response::body is then empty.
  /// `timeout` ends with the head of this response, and `response_max` does not limit it.
  std::function<void(ByteView part)> on_part = {};
  Duration connect_timeout = {};  // zero: only `timeout` applies
  std::string server_name = {};   // name that the server's certificate must have; empty: the host
  /// The timeout begins again while the server takes bytes of the request: for long requests over slow links.
  bool extend = false;
  Duration keep{};  // time for which an unused connection stays open; zero: it is closed after the response
  std::optional<port::Proxy> proxy{};
  /// Returns false if a response does not prove that this connection leads to a working server; it is then not used
  /// again. Null: each response does.
  std::function<bool(const Response&)> proves_path = {};
};

class Client {
 public:
  /// Any response is a result, also with an error status. Errors: http.*, and net.* if there was no response. With
  /// Destination::keep, do not destroy the client inside.
  using Done = std::move_only_function<void(Result<Response> response)>;

  Client(port::Loop& loop, port::Network& network);
  /// Closes all connections and calls nothing.
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  /// Calls `done` once, later on the loop, unless the request is cancelled before. Returns the request's number.
  uint64_t send(const Destination& to, Request request, Done done);
  /// Likewise with `body` in the place of the request's own. It is not copied.
  uint64_t send(const Destination& to, Request request, Slice body, Done done);
  /// Closes the request's connection. Does nothing if the request is over.
  void cancel(uint64_t request);
  size_t open() const { return calls_.size(); }

 private:
  class Line;
  std::unique_ptr<Line> take_idle(const Destination& to);
  void finish(uint64_t request, Result<Response> response);
  void drop(const Line& idle);

  port::Loop& loop_;
  port::Network& network_;
  std::unordered_map<uint64_t, std::unique_ptr<Line>> calls_;
  std::vector<std::unique_ptr<Line>> idle_;
  uint64_t last_ = 0;
};

}  // namespace ph::http
