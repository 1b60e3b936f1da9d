#include "service/link/requester.h"

#include <utility>

#include "core/fleet/devices.h"

namespace ph::relay {

/// A connection that carries only requests.
class Requester::SideLink final : public port::ConnectionHandler {
 public:
  SideLink(Requester& owner, size_t receiver, const std::shared_ptr<port::TlsContext>& tls)
      : owner_(owner), receiver_(receiver) {
    port::ConnectOptions options = owner.options_.connect;
    if (tls) options.tls = tls;
    connection_ = owner.network_.connect(owner.options_.receivers[receiver], std::move(options), *this);
  }

  bool opened() const { return open_; }
  bool ended() const { return ended_; }
  void send(const link::Ask& ask) {
    unsent_ += link::encode(ask).head;
    if (open_) connection_->send_copy(std::exchange(unsent_, {}));
  }

  void on_open(port::Connection& connection) override {
    if (connection.peer().certificate_role == port::CertificateRole::client)
      return end("its certificate has the role client");
    open_ = true;
    connection.send_copy(std::exchange(unsent_, {}));
  }
  port::Consumed on_data(port::Connection& connection, ByteView bytes) override {
    for (size_t taken = 0; !ended_;) {
      auto decoded = link::decode(bytes.substr(taken));
      if (!decoded) {
        end(decoded.error().to_string());
        break;
      }
      if (decoded->consumed == 0) return {taken, decoded->wanted};
      taken += decoded->consumed;
      if (auto* answer = std::get_if<link::Answer>(std::get_if<link::Frame>(&decoded->frame))) {
        connection.delivered();
        owner_.answered(receiver_, std::move(*answer));
      }
    }
    return {bytes.size(), 0};
  }
  void on_close(port::Connection&, const Error& why) override { end(port::connection_cause(why)); }

 private:
  void end(const std::string& reason) {
    if (!std::exchange(ended_, true)) owner_.connection_ended(receiver_, this, reason);
  }

  Requester& owner_;
  const size_t receiver_;
  std::string unsent_;
  bool open_ = false;
  bool ended_ = false;
  std::unique_ptr<port::Connection> connection_;
};

Requester::Requester(Options options, port::Loop& loop, port::Network& network)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      side_links_(options_.receivers.size()),
      preferred_(loop.random().below(options_.receivers.size())) {}

Requester::~Requester() {
  for (auto& [id, request] : open_) finish(std::move(request), link::Answer::unavailable("the upstream was closed"));
}

void Requester::ask(link::Ask ask, link::OnAnswer done) {
  ask_alone(std::move(ask), nullptr, std::move(done));
}

void Requester::ask_alone(link::Ask ask, std::shared_ptr<port::TlsContext> tls, link::OnAnswer done) {
  Request request{.ask = std::move(ask), .done = std::move(done), .tls = std::move(tls), .receiver = preferred_};
  if (open_.size() >= kOpenMax) return finish(std::move(request), link::Answer::unavailable("too many open requests"));
  send(std::move(request));
}

void Requester::send(Request request) {
  const uint64_t id = request.ask.id = ++last_id_;
  const size_t receiver = request.receiver;
  if (request.tls) {
    request.side = std::make_shared<SideLink>(*this, receiver, request.tls);
  } else if (request.ask.kind == link::Ask::Kind::update || options_.lacks_link(receiver)) {
    std::shared_ptr<SideLink>& shared = side_links_[receiver];
    if (!shared || shared->ended()) shared = std::make_shared<SideLink>(*this, receiver, nullptr);
    request.side = shared;
  } else if (std::string reason = options_.send_on_link(receiver, request.ask); !reason.empty()) {
    return end_attempt(std::move(request), link::Answer::unavailable(std::move(reason)));
  }
  if (request.side) request.side->send(request.ask);
  request.timer = loop_.make_timer();
  // A new connection needs five round trips for its first piece of an update.
  Duration timeout = request.side && slow_ ? 2 * kTimeout : kTimeout;
  // The manager keeps this request open. Only a link has a heartbeat, which ends it if the receiver is gone.
  if (request.ask.kind == fleet::kDevicesAsk && !request.side) timeout += fleet::kDevicesWaitMax;
  request.timer->start(timeout, [this, id] {
    Request late = std::move(open_.extract(id).mapped());
    slow_ = slow_ || (late.side && late.side->opened());
    if (side_links_[late.receiver] == late.side) side_links_[late.receiver].reset();  // the peer may be gone
    end_attempt(std::move(late), link::Answer::unavailable("no answer in time"));
  });
  open_.emplace(id, std::move(request));
}

void Requester::answered(size_t receiver, link::Answer answer) {
  const auto found = open_.find(answer.id);
  if (found == open_.end() || found->second.receiver != receiver) return;
  // The attempt ends in a task of its own, because its connection cannot be destroyed inside a callback.
  found->second.timer->start({}, [this, answer = std::move(answer)]() mutable {
    Request request = std::move(open_.extract(answer.id).mapped());
    end_attempt(std::move(request), std::move(answer));
  });
  found->second.answered = true;
}

void Requester::link_ended(size_t receiver) {
  connection_ended(receiver, nullptr, "the link has ended");
}

void Requester::connection_ended(size_t receiver, const SideLink* side, const std::string& reason) {
  for (const auto& [id, request] : open_)
    if (request.side.get() == side && !request.answered)
      answered(receiver, {id, link::Answer::Status::unavailable, reason});
}

void Requester::end_attempt(Request request, link::Answer answer) {
  if (answer.status != link::Answer::Status::unavailable) {
    preferred_ = request.receiver;
    return finish(std::move(request), std::move(answer));
  }
  if (++request.attempts == options_.receivers.size()) {
    answer.body = options_.receivers[request.receiver].to_string() + ": " + answer.body;
    return finish(std::move(request), std::move(answer));
  }
  request.receiver = (request.receiver + 1) % options_.receivers.size();
  request.answered = false;
  send(std::move(request));
}

void Requester::finish(Request request, link::Answer answer) {
  loop_.post([done = std::move(request.done), answer = std::move(answer)]() mutable { done(std::move(answer)); });
}

}  // namespace ph::relay
