#include "service/http/server_connection.h"

#include <algorithm>
#include <charconv>

#include "base/log.h"
#include "base/printable.h"
#include "codec/proxy/header.h"
#include "core/intake/wrong_protocol.h"

namespace ph::http {
namespace {

/// Returns nullopt for a chunked body. The parser has checked the field.
std::optional<size_t> announced_length(const Request& request) {
  const ByteView text = request.fields.single("Content-Length");
  size_t length = 0;
  const bool valid = std::from_chars(text.data(), text.data() + text.size(), length).ec == std::errc();
  return valid ? std::optional(length) : std::nullopt;
}

}  // namespace

ServerConnection::ServerConnection(Server& server, uint64_t number, std::unique_ptr<port::Connection> connection,
                                   std::string peer_name)
    : server_(&server),
      number_(number),
      connection_(std::move(connection)),
      peer_name_(std::move(peer_name)),
      parser_(server.options_.head_max),
      timer_(server.loop_.make_timer()) {}

void ServerConnection::detach() {
  progress_ = Progress::closed;
  server_ = nullptr;
  drained_ = nullptr;
  timer_.reset();
  tunnel_.reset();
  connection_.reset();
}

void ServerConnection::on_open(port::Connection& connection) {
  if (connection.peer().user) connection.authenticated(peer_name_);
  await_request();
}

void ServerConnection::on_close(port::Connection&, const Error&) {
  const auto self = shared_from_this();
  const port::Task drained = std::move(drained_);  // its exchange may end here
  if (server_) server_->closed(*this);
  detach();
}

void ServerConnection::start_timer(Duration after, port::Task task) {
  timer_->start(after, std::move(task));
}

void ServerConnection::close(Duration linger) {
  progress_ = Progress::closed;
  timer_->cancel();
  connection_->close(linger);
}

// --- the request

void ServerConnection::await_request() {
  progress_ = Progress::head;
  head_only_ = false;
  parser_ = RequestParser(server_->options_.head_max);
  start_timer(server_->options_.request_timeout, [this] { close(Duration::zero()); });
}

/// A chunked body is expected to double once more.
bool ServerConnection::has_room(size_t bytes) {
  if (time_left_) return false;
  const size_t arrived = parser_.message().body.size() + bytes;
  const size_t size = length_.value_or(2 * arrived);
  if (server_->reserve_body(*this, std::min(arrived, size), size)) return true;
  constexpr ByteView kReason = "the bodies of other requests use the memory";
  if (server_->bodies_.crowded()) {
    crowd_out(kReason);
    return false;
  }
  time_left_ = std::max(due_ - server_->loop_.now(), Duration::zero());
  start_timer(server_->options_.room_wait_max, [this, kReason] { crowd_out(kReason); });
  connection_->pause_reading(true);
  return false;
}

size_t ServerConnection::read_max() const {
  return server_ ? server_->bodies_.read_max(number_) : SIZE_MAX;
}

void ServerConnection::await_body(Duration time) {
  time_left_.reset();
  due_ = server_->loop_.now() + time;
  start_timer(time, [this] { close(Duration::zero()); });
  connection_->pause_reading(false);
}

void ServerConnection::go_on() {
  if (progress_ == Progress::body && time_left_) await_body(*time_left_);
}

void ServerConnection::crowd_out(ByteView reason) {
  if (progress_ != Progress::body) return;
  ++server_->crowded_out_;
  log_warn("http_body_refused", {{"peer", connection_->peer().address}, {"reason", reason}});
  Response response = error_response(503, "UNAVAILABLE", reason);
  response.fields.add("Retry-After", "5");
  refuse(std::move(response));
}

void ServerConnection::report_refusal(std::string_view reason) const {
  if (server_->options_.on_refusal) server_->options_.on_refusal(connection_->peer(), reason);
}

void ServerConnection::check_protocol(ByteView bytes) {
  const bool proxied = proxy::decode(bytes).value_or(std::nullopt).has_value();
  const std::string_view reason = proxied ? "unexpected PROXY header; an [[input]] needs `proxy_protocol = true` for it"
                                          : intake::wrong_protocol(bytes);
  if (reason.empty()) return;
  if (proxied)
    log_warn("proxy_header_refused", {{"peer", connection_->peer().address}, {"reason", reason}});
  else
    log_warn("protocol_refused",
             {{"listener", server_->local().to_string()}, {"peer", connection_->peer().address}, {"reason", reason}});
  report_refusal(reason);
  refuse(error_response(400, "BAD_REQUEST", std::string(reason)));
}

port::Consumed ServerConnection::on_data(port::Connection&, ByteView bytes) {
  const auto self = shared_from_this();
  if (requests_ == 0 && progress_ == Progress::head) check_protocol(bytes);
  size_t taken = 0;
  while (progress_ <= Progress::body) {
    if (progress_ == Progress::body && !has_room(bytes.size() - taken)) break;
    const auto n = parser_.parse(bytes.substr(taken));
    if (!n) {
      refuse(n.error());
      break;
    }
    taken += *n;
    const Progress before = progress_;
    advance();
    if (*n == 0 && progress_ == before) break;
  }
  if (progress_ == Progress::tunnelling && taken < bytes.size()) tunnel_->from_client(bytes.substr(taken));
  if (progress_ >= Progress::tunnelling) return {bytes.size(), 0};
  // Requests that a client sends during a stream wait behind it.
  if (progress_ == Progress::streaming && bytes.size() - taken > server_->options_.head_max) close(Duration::zero());
  return {taken, 0};
}

void ServerConnection::advance() {
  if (progress_ == Progress::head && parser_.has_head()) find_route();
  if (progress_ == Progress::body && parser_.complete()) call_handler();
}

void ServerConnection::find_route() {
  const Request& request = parser_.message();
  ++server_->counters_.requests;
  begun_ = server_->loop_.now();
  match_ = {};
  version_ = request.version;
  head_only_ = request.method == "HEAD";
  keep_alive_ = request.keep_alive && ++requests_ < server_->options_.requests_max;
  if (!server_->admit_request(peer_name_)) {
    ++server_->counters_.limited_requests;
    return refuse(too_many_response("TOO_MANY_REQUESTS", "this peer sends too many requests", 1));
  }
  match_ = server_->router_.find(request.method, path_of(request.target));
  if (!match_.route) {
    constexpr size_t kShownMax = 100;
    if (request.method == "POST")
      report_refusal("it posts to the unknown path " + printable(path_of(request.target).substr(0, kShownMax)));
    return refuse(server_->router_.refusal(match_));
  }
  if (!parser_.limit_body(match_.route->body_max)) return refuse(ParseFault::body_too_long);
  const auto& screen = server_->options_.screen;
  if (auto refused = screen ? screen(request, connection_->peer(), *match_.route) : std::nullopt) {
    ++server_->counters_.refused_callers;
    return refuse(std::move(*refused));
  }
  if (match_.route->role == Role::anyone) return admit({Role::anyone, peer_name_});
  progress_ = Progress::authenticating;
  server_->authenticate_(request, connection_->peer(), [self = shared_from_this()](Caller caller) {
    if (self->progress_ == Progress::authenticating) self->admit(std::move(caller));
  });
  if (progress_ == Progress::authenticating) connection_->pause_reading(true);
}

void ServerConnection::admit(Caller caller) {
  const bool forbidden = !match_.route->admits(caller.role);
  if (forbidden) ++server_->counters_.refused_callers;
  if (caller.locked_out) return refuse(locked_out_response());
  if (forbidden && caller.role == Role::anyone) {
    if (const auto& own = server_->options_.unauthorized) return refuse(own(parser_.message(), connection_->peer()));
    Response response = error_response(401, "UNAUTHORIZED", "an API key, a token or a session is needed");
    // With this field, a browser would open its password dialog in front of the dashboard.
    const ByteView mode = parser_.message().fields.single("Sec-Fetch-Mode");
    if (mode.empty() || mode == "navigate") response.fields.add("WWW-Authenticate", "Basic realm=posthouse");
    return refuse(std::move(response));
  }
  if (forbidden) return refuse(error_response(403, "FORBIDDEN", "the role of this caller does not permit it"));
  if (caller.role != Role::anyone && !connection_->authenticated(caller.name)) {
    ++server_->counters_.refused_connections;
    return refuse(error_response(503, "TOO_MANY_CONNECTIONS", "this caller has most of the connections"));
  }
  caller_ = std::move(caller);
  progress_ = Progress::body;
  if (!parser_.complete() && parser_.message().fields.lists("Expect", "100-continue"))
    connection_->send_copy("HTTP/1.1 100 Continue\r\n\r\n");
  length_ = announced_length(parser_.message());
  await_body(server_->options_.request_timeout);
  advance();
}

void ServerConnection::call_handler() {
  Request& request = parser_.message();
  auto query = Query::of_target(request.target);
  if (!query) return refuse(error_response(400, "BAD_REQUEST", "the query cannot be decoded"));
  if (auto refused = match_.route->refuse_query(*query)) return refuse(std::move(*refused));
  progress_ = Progress::handling;
  connection_->pause_reading(true);
  server_->complete_body(*this);
  Exchange::Parts parts{std::move(request), std::move(match_.parameters), std::move(*query), std::move(caller_),
                        connection_->peer()};
  const auto exchange = std::make_shared<Exchange>(std::move(parts), shared_from_this());
  exchange_ = exchange;
  // The exchange sends the refusal, so that its late result cannot become the response to a further request.
  start_timer(server_->options_.handler_timeout, [weak = std::weak_ptr(exchange)] {
    if (const ExchangePtr late = weak.lock())
      late->respond(error_response(504, "TIMEOUT", "the request is still at work, and its result will not be sent"));
  });
  server_->router_.dispatch(*match_.route, exchange);
}

void ServerConnection::refuse(ParseFault fault) {
  keep_alive_ = false;
  if (fault != ParseFault::malformed && fault != ParseFault::cut_short) ++server_->counters_.limited_requests;
  if (fault == ParseFault::body_too_long) {
    const std::string reason =
        "the body of the request is too long" +
        (match_.route ? "; the limit is " + std::to_string(match_.route->body_max) + " bytes" : "");
    report_refusal(reason);
    return refuse(error_response(413, "TOO_LARGE", reason));
  }
  if (fault == ParseFault::head_too_long)
    return refuse(error_response(431, "TOO_LARGE", "the head of the request is too long"));
  refuse(error_response(400, "BAD_REQUEST", "this is no HTTP/1.1 request"));
}

/// Responds instead of a handler. A client that still sends a body cannot go on with a further request.
void ServerConnection::refuse(Response response) {
  keep_alive_ = keep_alive_ && parser_.complete();
  std::string().swap(parser_.message().body);  // the connection stays while the client sends the rest
  progress_ = Progress::handling;
  connection_->pause_reading(true);
  respond(std::move(response));
}

// --- the response

void ServerConnection::respond(Response response) {
  if (progress_ != Progress::handling) return;
  if (response.status >= 500) ++server_->counters_.failed_requests;
  note_duration();
  server_->release_body(*this);
  const size_t length = response.body.size();
  send_head(response, length);
  if (!head_only_) connection_->send(Slice(std::move(response.body)));
  finish(keep_alive_, length);
}

void ServerConnection::send_head(Response& response, std::optional<size_t> length) {
  response.version = version_;
  response.keep_alive = keep_alive_;
  for (const Field& field : server_->options_.fields)
    if (response.fields.count(field.name) == 0) response.fields.add(field.name, field.value);
  connection_->send_copy(head_text(response, length));
}

void ServerConnection::note_duration() {
  if (match_.route) server_->durations_[match_.route].add(server_->loop_.now() - begun_);
}

/// All of the response is on its way: `bytes` of it.
void ServerConnection::finish(bool keep_alive, size_t bytes) {
  const ServerOptions& options = server_->options_;
  const Duration patience =
      options.request_timeout + std::chrono::seconds(static_cast<int64_t>(bytes / options.read_rate_min));
  if (!keep_alive) return close(patience);
  progress_ = Progress::writing;
  start_timer(patience, [this] { close(Duration::zero()); });
  connection_->notify_below(0);
}

void ServerConnection::on_drained(port::Connection& connection) {
  const auto self = shared_from_this();
  if (progress_ == Progress::streaming) {
    if (auto task = std::exchange(drained_, nullptr)) task();
  } else if (progress_ == Progress::tunnelling) {
    tunnel_->client_drained();
  } else if (progress_ == Progress::writing) {
    await_request();
    connection.pause_reading(false);
  }
}

void ServerConnection::begin(Response head) {
  if (progress_ != Progress::handling) return;
  progress_ = Progress::streaming;
  note_duration();
  timer_->cancel();
  if (version_ < 11) keep_alive_ = false;  // the end of the connection is the end of the body
  send_head(head, std::nullopt);
  connection_->pause_reading(false);  // or the end of the client would not be noticed
  if (server_->options_.still_permitted && match_.route->help.listed) watch_rights();
}

void ServerConnection::watch_rights() {
  start_timer(std::chrono::seconds(1), [this] {
    const ExchangePtr exchange = exchange_.lock();
    if (!exchange || server_->options_.still_permitted(*exchange)) return watch_rights();
    ++server_->counters_.refused_callers;
    log_info("http_stream_closed", {{"peer", connection_->peer().address}, {"reason", "its caller has lost rights"}});
    close(Duration::zero());
  });
}

void ServerConnection::abort() {
  if (progress_ == Progress::streaming) close(Duration::zero());
}

bool ServerConnection::write(ByteView bytes) {
  if (progress_ == Progress::tunnelling) return bytes.empty();
  if (progress_ != Progress::streaming) return false;
  if (bytes.empty() || head_only_) return true;
  if (connection_->unsent_bytes() + bytes.size() > kStreamUnsentMax) {
    log_info("http_stream_closed", {{"peer", connection_->peer().address}, {"reason", "the client does not read it"}});
    close(Duration::zero());
    return false;
  }
  connection_->send(Slice(version_ < 11 ? std::string(bytes) : chunk_text(bytes)));
  return true;
}

void ServerConnection::when_drained(port::Task task) {
  if (progress_ != Progress::streaming) return;
  drained_ = std::move(task);
  connection_->notify_below(0);
}

void ServerConnection::end() {
  if (progress_ == Progress::tunnelling) return close(Duration::zero());
  if (progress_ != Progress::streaming) return;
  if (version_ == 11 && !head_only_) connection_->send_copy(kLastChunk);
  finish(keep_alive_, connection_->unsent_bytes());
}

void ServerConnection::tunnel(port::Network& network, const port::Endpoint& server, ByteView first) {
  if (progress_ != Progress::handling) return;
  progress_ = Progress::tunnelling;
  timer_->cancel();
  tunnel_ = std::make_unique<Tunnel>(*connection_, network, server);
  tunnel_->from_client(first);
}

}  // namespace ph::http
