// Exchange: one HTTP request and the response to it, as a handler sees them. Handlers keep the exchange until they
// respond, at once or later, on the loop of the server.
//
// A response is sent whole, or begun and then written in parts: a long document, or events for as long as the client
// listens. If no handler responds, the destructor sends 500, so that no client waits for ever.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "codec/http/message.h"
#include "codec/http/url.h"
#include "core/security/api_key.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::http {

/// Rights of a caller, and the least that a route asks for.
using Role = security::ApiRole;

struct Caller {
  Role role = Role::anyone;
  std::string name;         // for logs and limits; of Role::anyone the address
  bool locked_out = false;  // after failed attempts: the request gets 429
  struct Consumer {
    std::string name;                     // of its key
    std::vector<std::string> categories;  // masks
  };
  Consumer consumer = {};  // only of Role::consumer

  /// Returns whether the caller may read the events of a category.
  bool may_read(ByteView category) const;
  /// Returns whether the caller has all rights of another one.
  bool includes(const Caller& other) const;
};

/// Values of the variable segments of a path, decoded.
using Parameters = std::vector<std::pair<std::string, std::string>>;

/// Sends responses. A server has one for each connection.
class ResponseWriter {
 public:
  virtual ~ResponseWriter() = default;
  virtual void respond(Response response) = 0;
  // Responses in parts. Writers that collect whole responses do not support them.
  virtual void begin(Response /*head*/) {}
  virtual bool write(ByteView /*bytes*/) { return false; }
  virtual void when_drained(port::Task /*task*/) {}
  virtual void end() {}
  virtual void abort() {}
  virtual void tunnel(port::Network& /*network*/, const port::Endpoint& /*server*/, ByteView /*first*/) {}
};

class Exchange {
 public:
  struct Parts {
    Request request;
    Parameters parameters;
    Query query;
    Caller caller;
    port::Peer peer = {};  // empty: the request comes from this process, or from another node
  };
  Exchange(Parts parts, std::shared_ptr<ResponseWriter> writer)
      : parts_(std::move(parts)), writer_(std::move(writer)) {}
  ~Exchange();
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;

  const Request& request() const { return parts_.request; }
  const std::string& body() const { return parts_.request.body; }
  const Query& query() const { return parts_.query; }
  const Caller& caller() const { return parts_.caller; }
  const port::Peer& peer() const { return parts_.peer; }
  /// Returns the value of a variable segment of the route's path. Requires that the route has it.
  const std::string& parameter(ByteView name) const;

  /// Sends the response. Later calls change nothing.
  void respond(Response response);
  /// Sends a JSON document; with an empty one, a response without a body.
  void respond(int status, std::string json);

  /// Begins a response of unknown length. write() sends the next part and returns false when the client is gone, or is
  /// closed because it leaves kStreamUnsentMax bytes unread; a producer that can wait writes again when_drained().
  void begin(ByteView content_type);
  void begin(Response head);
  bool write(ByteView bytes) { return progress_ == Progress::begun && writer_->write(bytes); }
  void when_drained(port::Task task) {
    if (progress_ == Progress::begun) writer_->when_drained(std::move(task));
  }
  /// Ends the response. The destructor does, too.
  void end();
  /// Closes the connection instead, so that the client notices that the response is incomplete.
  void abort();
  /// Connects the client with another server instead of a response. The server gets `first`, then all further bytes.
  /// Requires a peer(). The tunnel ends with the exchange; write({}) returns false if it has ended before.
  void tunnel(port::Network& network, const port::Endpoint& server, ByteView first);

 private:
  enum class Progress : uint8_t { none, begun, done };
  const Parts parts_;
  const std::shared_ptr<ResponseWriter> writer_;
  Progress progress_ = Progress::none;
};
using ExchangePtr = std::shared_ptr<Exchange>;

inline constexpr size_t kStreamUnsentMax = 1024 * 1024;

/// {"code": ..., "message": ...}. Requires texts without quotes, backslashes and control characters.
Response error_response(int status, ByteView code, ByteView message);
/// The response 429, after which the client waits for some seconds.
Response too_many_response(ByteView code, ByteView message, int wait_seconds);
/// The response to callers with too many failed attempts.
Response locked_out_response();

}  // namespace ph::http
