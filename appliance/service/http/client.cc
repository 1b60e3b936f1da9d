#include "service/http/client.h"

#include <algorithm>
#include <utility>

#include "codec/http/parser.h"

namespace ph::http {
namespace {

constexpr size_t kResponseHeadMax = 16UL * 1024;

}  // namespace

/// A connection, with at most one request at a time.
class Client::Line final : public port::ConnectionHandler {
 public:
  Line(Client& owner, const Destination& to)
      : owner_(owner), to_(to), parser_(kResponseHeadMax), timer_(owner.loop_.make_timer()) {}

  void begin(uint64_t number, const Destination& to, Request request, Slice body, Done then) {
    number_ = number;
    to_ = to;
    done = std::move(then);
    busy_ = true;
    resting_ = reusable_ = false;
    head_only_ = request.method == "HEAD";
    downloads_ = request.method == "GET";
    parser_ = new_parser();
    request.keep_alive = to.keep > Duration::zero();
    head_ = head_text(request, to.endpoint.is_local() ? "localhost" : to.endpoint.to_string(), body.size());
    body_ = std::move(body);
    timer_->cancel();
    if (open_ || to.connect_timeout == Duration::zero() || !to.extend) wait();
    if (open_) return write(*connection_);
    port::ConnectOptions options;
    options.connect_timeout = to.connect_timeout > Duration::zero() ? to.connect_timeout : to.timeout;
    options.tls = to.tls;
    options.proxy = to.proxy;
    options.server_name = to.server_name;
    connection_ = owner_.network_.connect(to.endpoint, std::move(options), *this);
  }

  bool serves(const Destination& to) const {
    return to.endpoint == to_.endpoint && to.tls == to_.tls && to.server_name == to_.server_name &&
           to.proxy == to_.proxy;
  }
  bool reusable() const { return open_ && reusable_; }
  /// Waits for the next request.
  void rest() {
    resting_ = true;
    timer_->start(to_.keep, [this] { owner_.drop(*this); });
  }

  void on_open(port::Connection& connection) override {
    open_ = true;
    if (!timer_->pending()) wait();  // the connection had timeouts of its own
    write(connection);
  }

  port::Consumed on_data(port::Connection& connection, ByteView bytes) override {
    if (!busy_) {
      if (std::exchange(resting_, false)) owner_.drop(*this);
      return {bytes.size(), 0};
    }
    size_t taken = 0;
    while (busy_) {
      const auto n = parser_.parse(bytes.substr(taken));
      if (!n) {
        const bool too_long = n.error() != ParseFault::malformed;
        std::string detail = connection.peer().address;
        if (n.error() == ParseFault::body_too_long)
          detail += ": the response is longer than " + std::to_string(to_.response_max) + " bytes";
        end(fail(too_long ? client_errors::too_long : client_errors::malformed, std::move(detail)));
        return {bytes.size(), 0};
      }
      taken += *n;
      if (downloads_ && parser_.has_head() && parser_.message().status == 200) downloaded_ += *n;
      pass_part();
      if (parser_.complete() && parser_.message().status < 200) {
        parser_ = new_parser();  // 100 Continue: the response follows
      } else if (parser_.complete()) {
        const bool proven = !to_.proves_path || to_.proves_path(parser_.message());
        if (proven) connection.delivered();
        reusable_ = proven && to_.keep > Duration::zero() && parser_.message().keep_alive && taken == bytes.size();
        end(std::move(parser_.message()));
        return {bytes.size(), 0};
      } else if (*n == 0) {
        break;
      }
    }
    return {taken, 0};
  }

  /// A response without a length ends with its connection.
  void on_close(port::Connection& connection, const Error& why) override {
    open_ = reusable_ = false;
    if (std::exchange(resting_, false))
      owner_.drop(*this);
    else if (!busy_)
      return;
    else if (parser_.end())
      end_with_connection(connection);
    else if (parser_.has_head())
      end(fail(client_errors::malformed, connection.peer().address + ": closed within the response"));
    else
      end(std::unexpected(why));
  }

  Done done;

 private:
  void write(port::Connection& connection) {
    connection.send(Slice(std::exchange(head_, {})));
    if (!body_.empty()) connection.send(std::exchange(body_, {}));
  }
  void end_with_connection(port::Connection& connection) {
    if (!to_.proves_path || to_.proves_path(parser_.message())) connection.delivered();
    end(std::move(parser_.message()));
  }
  ResponseParser new_parser() const {
    ResponseParser parser(kResponseHeadMax, to_.response_max);
    if (head_only_) parser.skip_body();
    return parser;
  }
  /// Passes on the part of the body that has arrived.
  void pass_part() {
    if (!to_.on_part || !parser_.has_head() || parser_.message().status != 200) return;
    timer_->cancel();
    parser_.limit_body(UINT64_MAX);
    if (const std::string part = std::exchange(parser_.message().body, {}); !part.empty()) to_.on_part(part);
  }
  void wait() {
    timer_->start(to_.timeout, [this] {
      const uint64_t acked = open_ ? connection_->bytes_acked() + downloaded_ : 0;
      if (to_.extend && std::exchange(acked_, acked) != acked) return wait();
      end(fail(client_errors::timeout, to_.endpoint.to_string() + ": no response in time", 0));
    });
  }
  void end(Result<Response> response) {
    if (!std::exchange(busy_, false)) return;
    timer_->cancel();
    owner_.finish(number_, std::move(response));
  }

  Client& owner_;
  Destination to_;
  uint64_t number_ = 0;
  std::string head_;
  Slice body_;
  ResponseParser parser_;
  std::unique_ptr<port::Timer> timer_;
  std::unique_ptr<port::Connection> connection_;
  uint64_t acked_ = 0;
  uint64_t downloaded_ = 0;  // extends the timeout like the bytes of a request
  bool downloads_ = false;
  bool head_only_ = false;
  bool busy_ = false;  // a request is open
  bool open_ = false;
  bool reusable_ = false;  // the response permits another request
  bool resting_ = false;   // in Client::idle_
};

Client::Client(port::Loop& loop, port::Network& network) : loop_(loop), network_(network) {}
Client::~Client() = default;

uint64_t Client::send(const Destination& to, Request request, Done done) {
  Slice body(std::exchange(request.body, {}));
  return send(to, std::move(request), std::move(body), std::move(done));
}

uint64_t Client::send(const Destination& to, Request request, Slice body, Done done) {
  const uint64_t number = ++last_;
  std::unique_ptr<Line> line = take_idle(to);
  if (!line) line = std::make_unique<Line>(*this, to);
  Line& used = *calls_.emplace(number, std::move(line)).first->second;
  used.begin(number, to, std::move(request), std::move(body), std::move(done));
  return number;
}

void Client::cancel(uint64_t request) {
  calls_.erase(request);
}

std::unique_ptr<Client::Line> Client::take_idle(const Destination& to) {
  const auto found = std::ranges::find_if(idle_, [&](const auto& line) { return line->serves(to); });
  if (found == idle_.end()) return nullptr;
  auto line = std::move(*found);
  idle_.erase(found);
  return line;
}

/// The connection is on the stack of its caller, so it is destroyed a turn later.
void Client::finish(uint64_t request, Result<Response> response) {
  auto node = calls_.extract(request);
  std::unique_ptr<Line> line = std::move(node.mapped());
  Done done = std::move(line->done);
  if (line->reusable()) {
    line->rest();
    idle_.push_back(std::move(line));
  } else {
    loop_.post([line = std::move(line)] {});
  }
  done(std::move(response));
}

void Client::drop(const Line& idle) {
  const auto found = std::ranges::find_if(idle_, [&](const auto& line) { return line.get() == &idle; });
  if (found == idle_.end()) return;
  loop_.post([line = std::move(*found)] {});
  idle_.erase(found);
}

}  // namespace ph::http
