// ServerConnection: one connection of a Server. Exchanges keep it as their ResponseWriter, also when it is closed.
// Internal to this room.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "codec/http/parser.h"
#include "service/http/server.h"
#include "service/http/tunnel.h"

namespace ph::http {

class ServerConnection final : public port::ConnectionHandler,
                               public ResponseWriter,
                               public std::enable_shared_from_this<ServerConnection> {
 public:
  ServerConnection(Server& server, uint64_t number, std::unique_ptr<port::Connection> connection,
                   std::string peer_name);

  uint64_t number() const { return number_; }
  /// Reads on, because the body has got room.
  void go_on();
  /// Gives up the body, and asks the client to send it again later.
  void crowd_out(ByteView reason);
  const std::string& peer_name() const { return peer_name_; }
  /// The server is being destroyed.
  void detach();

  void on_open(port::Connection& connection) override;
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override;
  void on_drained(port::Connection& connection) override;
  /// A client may end its half of the connection after a request and still read the response.
  bool holds_input() const override { return progress_ > Progress::body && progress_ < Progress::streaming; }
  size_t read_max() const override;
  void on_close(port::Connection& connection, const Error& why) override;

  void respond(Response response) override;
  void begin(Response head) override;
  bool write(ByteView bytes) override;
  void when_drained(port::Task task) override;
  void end() override;
  void abort() override;
  void tunnel(port::Network& network, const port::Endpoint& server, ByteView first) override;

 private:
  enum class Progress : uint8_t { head, body, authenticating, handling, writing, streaming, tunnelling, closed };

  void await_request();
  void await_body(Duration time);
  /// Returns false if there is no room for `bytes` more of the body. Reading is paused then.
  bool has_room(size_t bytes);
  /// Handles the message parts that the parser has returned so far.
  void advance();
  /// Refuses a connection whose first bytes are of another protocol.
  void check_protocol(ByteView bytes);
  void report_refusal(std::string_view reason) const;
  void find_route();
  void admit(Caller caller);
  void call_handler();
  void refuse(ParseFault fault);
  void refuse(Response response);
  void finish(bool keep_alive, size_t bytes);
  void watch_rights();
  void note_duration();
  void send_head(Response& response, std::optional<size_t> length);
  void start_timer(Duration after, port::Task task);
  /// Closes the connection after at most `linger`.
  void close(Duration linger);

  Server* server_;  // null: destroyed
  const uint64_t number_;
  std::unique_ptr<port::Connection> connection_;
  std::unique_ptr<Tunnel> tunnel_;
  const std::string peer_name_;
  RequestParser parser_;
  Router::Match match_;
  Instant begun_{};  // the present request
  Caller caller_;
  std::weak_ptr<Exchange> exchange_;
  std::unique_ptr<port::Timer> timer_;
  port::Task drained_;  // of a producer of parts
  size_t requests_ = 0;
  std::optional<size_t> length_;       // of the body; nullopt: it is chunked
  Instant due_{};                      // when the body must be complete
  std::optional<Duration> time_left_;  // of request_timeout, while the body waits for room
  int version_ = 11;
  bool keep_alive_ = false;
  bool head_only_ = false;  // the request was HEAD
  Progress progress_ = Progress::head;
};

}  // namespace ph::http
