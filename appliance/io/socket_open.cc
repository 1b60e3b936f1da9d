// How a socket begins (connect, accept) and ends (release). The rest is in socket.cc.
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>

#include "base/log.h"
#include "io/clock.h"
#include "io/dialer.h"
#include "io/net_error.h"
#include "io/socket.h"
#include "io/socket_address.h"

namespace ph::io {
namespace {

using asio::ip::tcp;

// A peer that vanished is noticed after 60 s + 6 * 10 s, if the protocol above has no faster way.
constexpr int kKeepIdleSeconds = 60;
constexpr int kKeepIntervalSeconds = 10;
constexpr int kKeepProbes = 6;
constexpr Duration kLocalRetry = 10ms;  // while the queue of a Unix socket's listener is full
constexpr Duration kAlertLinger = 1s;   // for the peer to read why its handshake failed

void set_option(int descriptor, int level, int option, int value) {
  // Refused only by exotic sockets; the connection works without.
  (void)::setsockopt(descriptor, level, option, &value, sizeof value);
}

}  // namespace

struct Socket::Attempt {
  Attempt(port::Endpoint address, port::ConnectOptions how) : to(std::move(address)), options(std::move(how)) {}
  port::Endpoint to;
  port::ConnectOptions options;
  Instant give_up;  // of a Unix socket
  std::shared_ptr<Dialer> dialer;
};

Socket::Socket(LoopState& loop) : loop_(loop) {}
Socket::~Socket() {
  release();
}

std::unique_ptr<port::Connection> Socket::connect(const port::Endpoint& to, port::ConnectOptions options,
                                                  port::ConnectionHandler& handler) {
  auto handle = std::make_unique<ConnectionHandle>(shared_from_this());
  handle_ = handle.get();
  handler_ = &handler;
  peer_.address = to.to_string();
  attempt_ = std::make_unique<Attempt>(to, std::move(options));
  attempt_->give_up = steady_now() + attempt_->options.connect_timeout;
  loop_.post([self = shared_from_this()] {
    if (self->phase_ == Phase::connecting) self->dial();
  });
  return handle;
}

void Socket::dial() {
  Attempt& a = *attempt_;
  if (a.to.is_local()) return try_local();
  a.dialer = std::make_shared<Dialer>(loop_, a.to, a.options, [this](Result<Dialer::Dialed> dialed) {
    const auto self = shared_from_this();
    if (!dialed) return connect_failed(std::move(dialed).error());
    descriptor_ = dialed->descriptor;
    peer_.address = std::move(dialed->address);
    connected();
  });
  std::shared_ptr(a.dialer)->start();  // a failure ends the attempt
}

/// The kernel connects a Unix socket at once or not at all.
void Socket::try_local() {
  Attempt& a = *attempt_;
  const Duration left = a.give_up - steady_now();
  const auto connected = connect_local(a.to.host);
  if (!connected && connected.error() == EAGAIN && left > Duration::zero()) return set_deadline(kLocalRetry);
  if (!connected) return connect_failed(net_error(a.to.host, connected.error()));
  descriptor_ = *connected;
  peer_.user = user_of(descriptor_);
  opened();
}

void Socket::connect_failed(Error why) {
  loop_.counters.connect_failures.add();
  finish(std::move(why));
}

void Socket::connected() {
  if (!attempt_->options.tcp_keepalive) set_option(descriptor_, SOL_SOCKET, SO_KEEPALIVE, 0);
  if (!attempt_->options.tls) return opened();
  auto options = std::move(attempt_->options);
  if (options.handshake_timeout > Duration::zero()) open_by_ = steady_now() + options.handshake_timeout;
  secure(options.tls, false, options.server_name.empty() ? attempt_->to.host : options.server_name);
}

void set_stream_options(int descriptor) {
  set_option(descriptor, IPPROTO_TCP, TCP_NODELAY, 1);
  set_option(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPIDLE, kKeepIdleSeconds);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPINTVL, kKeepIntervalSeconds);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPCNT, kKeepProbes);
}

void Socket::accepted(int descriptor, port::Peer from, std::shared_ptr<ListenerState> listener) {
  descriptor_ = descriptor;
  listener_ = std::move(listener);
  peer_ = std::move(from);
  peer_.accepted = steady_now();
  if (!listener_->options.tcp_keepalive) set_option(descriptor_, SOL_SOCKET, SO_KEEPALIVE, 0);
  open_by_ = peer_.accepted + listener_->options.open_timeout;
  if (listener_->options.proxy_protocol) {
    phase_ = Phase::announcing;
    set_opening_deadline();
    wait_readable();
  } else {
    announced({});
  }
  if (!handle_ && phase_ != Phase::closed) loop_.opening.emplace(this, shared_from_this());
}

void Socket::secure(const std::shared_ptr<port::TlsContext>& context, bool server, const std::string& server_name) {
  auto session = TlsSession::make(context->material(), server, server_name, descriptor_);
  if (!session) {
    loop_.counters.handshake_failures.add();
    return finish(std::move(session).error());
  }
  tls_ = std::move(*session);
  loop_.secured.emplace(this, context);
  if (!server) tls_->resume_with(peer_.address);
  if (!loop_.plain_buffer) loop_.plain_buffer = std::make_unique_for_overwrite<char[]>(kPlainBufferBytes);
  attempt_.reset();
  phase_ = Phase::handshaking;
  set_opening_deadline();
  if (server)
    wait_readable();
  else
    handshake_soon();
}

void Socket::handshake_soon() {
  if (handshake_queued_) return;
  handshake_queued_ = true;
  queued_at_ = steady_now();
  loop_.handshakes.push(place_.owner(), shared_from_this(), handshake_begun_ || !listener_);
}

void Socket::handshake_now() {
  handshake_queued_ = false;
  if (phase_ != Phase::handshaking) return;
  if (tls_->asks_for_certificates() && place_.suspended(loop_.now())) {
    constexpr std::string_view kWhy = "an earlier TLS handshake took too much CPU time";
    over_budget(loop_.counters.refused_handshakes, kWhy);
    return finish(Error{port::net_errors::tls, peer_.address + ": " + std::string(kWhy), 0});
  }
  if (!tls_->stashed()) {
    ssize_t got = ::recv(descriptor_, loop_.read_buffer.get(), kReadBufferBytes, MSG_DONTWAIT);
    if (got > 0) tls_->feed({loop_.read_buffer.get(), static_cast<size_t>(got)});
    has_input_ = has_input_ || got > 0;
    if (got > 0) place_.heard();
    if (got > 0) loop_.counters.bytes_read.add(static_cast<size_t>(got));
    if (got == 0) tls_->end_input();
    if (got < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR)
      return handshake_failed(std::strerror(errno), errno);
  }
  if (!handshake_begun_) loop_.counters.handshakes_begun.add();
  const TlsSession::Step step = tls_->compute(mbed::Arithmetic::pause);
  tls_->stash();
  if (step != TlsSession::Step::paused) return handshake_computed();

  handshake_queued_ = true;
  const auto suspect_cost = std::make_shared<Duration>();
  loop_.handshakes.compute(
      [tls = tls_, suspect_cost] {
        const Duration before = thread_cpu_time();
        if (tls->compute(mbed::Arithmetic::run) == TlsSession::Step::suspect && tls->asks_for_certificates())
          *suspect_cost = thread_cpu_time() - before;
      },
      [self = shared_from_this(), suspect_cost] {
        self->handshake_queued_ = false;
        self->place_.charge_handshake(*suspect_cost, steady_now());
        if (self->phase_ == Phase::handshaking) self->handshake_computed();
      });
}

void Socket::handshake_computed() {
  if (open_by_ != Instant{}) {  // clients are not charged for delays caused by this node
    const Duration waited = steady_now() - queued_at_;
    open_by_ += waited;
    if (listener_) peer_.accepted += waited;
  }
  if (!std::exchange(handshake_begun_, true) || open_by_ != Instant{}) set_opening_deadline();
  const TlsSession::Outcome outcome = tls_->handshake();
  const size_t sent = tls_->take_sent();
  loop_.counters.bytes_written.add(sent);
  // If no output carries the ACK, a peer with Nagle's algorithm would wait 40 ms before it sends its next bytes. This
  // happens at the end of each resumed handshake of TLS 1.2.
  if (sent == 0) set_option(descriptor_, IPPROTO_TCP, TCP_QUICKACK, 1);
  switch (outcome) {
    case TlsSession::Outcome::ok:
      if (const char* why = tls_->refusal_by(*loop_.secured.at(this)))
        return handshake_failed(why, 0);  // after a reload
      loop_.counters.handshakes.add();
      if (tls_->resumed()) loop_.counters.tls_resumed.add();
      (tls_->uses_libcrypto() ? loop_.counters.tls_by_libcrypto : loop_.counters.tls_by_mbedtls).add();
      peer_.encrypted = true;
      peer_.certificate_name =
          tls_->peer_name(listener_ ? listener_->options.certificate_field : port::CertificateField::common_name);
      peer_.certificate_role = tls_->peer().role;
      peer_.certificate_key = tls_->peer().key;
      peer_.psk_identity = tls_->psk_identity();
      stream_ready({});
      break;
    case TlsSession::Outcome::want_read:
      wait_readable();
      break;
    case TlsSession::Outcome::want_write:
      wait_writable();
      break;
    case TlsSession::Outcome::closed:
    case TlsSession::Outcome::failed:
      handshake_failed(tls_->failure(), outcome == TlsSession::Outcome::closed ? ECONNRESET : 0);
      break;
  }
}

void Socket::check_tls_peer(const port::TlsContext& context) {
  const char* const why = phase_ == Phase::upgrading || phase_ == Phase::open ? tls_->refusal_by(context) : nullptr;
  if (!why) return;
  loop_.counters.tls_peers_closed.add();
  log_warn("tls_peer_closed", {{"peer", peer_.address}, {"name", peer_.certificate_name}, {"reason", why}});
  finish_later(Error{port::net_errors::tls, peer_.address + ": " + why, 0});
}

/// Logs a failed handshake of an accepted connection, because it may be a misconfigured node, which learns little from
/// a TLS alert. A peer without any input, like a port scan, is not logged; nor are outgoing connections, whose owner
/// reports the error.
void Socket::log_failed_handshake(std::string_view why) {
  loop_.counters.handshake_failures.add();
  if (!listener_ || !has_input_) return log_debug("tls_handshake_failed", {{"peer", peer_.address}, {"reason", why}});
  loop_.counters.clients_refused_by_tls.add();
  const std::string here = address_text(end_of(descriptor_, ::getsockname).value_or(tcp::endpoint()));
  log_info("tls_handshake_failed", {{"listener", here}, {"peer", peer_.address}, {"reason", why}});
}

void Socket::handshake_failed(std::string_view why, int os_error) {
  log_failed_handshake(why);
  why_ = std::make_unique<Error>(Error{port::net_errors::tls, peer_.address + ": " + std::string(why), os_error});
  // The alert is on its way: let it arrive before the socket goes.
  phase_ = Phase::draining;
  ::shutdown(descriptor_, SHUT_WR);
  set_deadline(kAlertLinger);
  wait_readable();
}

/// If `input_expected` is set, reads without a wait for the kernel's event.
void Socket::opened(bool input_expected) {
  auto self = shared_from_this();
  phase_ = Phase::open;
  deadline_.reset();
  attempt_.reset();
  if (auto listener = listener_) {
    if (listener->stopped) return release();  // its handshake outlived the listener
    auto connection = std::make_unique<ConnectionHandle>(self);
    handle_ = connection.get();
    if (!loop_.opening.empty()) loop_.opening.erase(this);
    handler_ = listener->accept(std::move(connection));
    if (!handler_ || !handle_) {
      loop_.counters.refused_by_handler.add();
      return abandon();
    }
    loop_.counters.accepted.add();
  } else {
    loop_.counters.connected.add();
  }
  if (phase_ == Phase::closed) return;
  handler_->on_open(*handle_);
  if (phase_ != Phase::open) return;
  if (unsent_bytes() > 0 || notify_armed_) mark_dirty();
  if (paused_) return;
  // Tasks that were posted before the connection run first: one may end a ban, or add the user that now logs in.
  if (input_expected && !loop_.poll_mailbox()) return read_once();
  wait_readable();
}

void Socket::set_deadline(Duration after) {
  if (!deadline_) deadline_ = std::make_unique<LoopTimer>(loop_.timers);
  deadline_->start(after, [this] { deadline_passed(); });
}

void Socket::set_opening_deadline() {
  if (open_by_ == Instant{}) return set_deadline(loop_.handshake_timeout);
  const Duration left = std::max(open_by_ - steady_now(), Duration::zero());
  // Only nodes connect to a paced listener, and they speak at once.
  set_deadline(phase_ == Phase::waiting ? std::min(left, loop_.handshake_timeout) : left);
}

void Socket::deadline_passed() {
  switch (phase_) {
    case Phase::connecting:
      try_local();
      break;
    case Phase::announcing:
      log_info("proxy_header_refused", {{"peer", peer_.address}, {"reason", "it took too long"}});
      finish(Error{port::net_errors::proxy, peer_.address + ": the PROXY header took too long", 0});
      break;
    case Phase::waiting:
      loop_.counters.silent_closed.add();
      finish(Error{port::net_errors::timeout, peer_.address + ": sent nothing", 0});
      break;
    case Phase::handshaking:
      if (handshake_queued_) {                  // the delay is caused by this node
        set_deadline(loop_.handshake_timeout);  // handshake_computed() counts anew
        break;
      }
      log_failed_handshake(std::exchange(has_input_, true) ? "it took too long" : "the peer has sent nothing");
      finish(Error{port::net_errors::tls, peer_.address + ": the TLS handshake took too long", ETIMEDOUT});
      break;
    case Phase::upgrading:
      log_info("websocket_refused", {{"peer", peer_.address}, {"reason", "the upgrade took too long"}});
      finish(Error{port::net_errors::websocket, peer_.address + ": the WebSocket upgrade took too long", 0});
      break;
    case Phase::open:
      look_at_output();
      break;
    case Phase::flushing:
    case Phase::draining:
      finish(closed_here());
      break;
    default:
      break;
  }
}

void Socket::release() {
  phase_ = Phase::closed;
  deadline_.reset();
  attempt_.reset();
  close_descriptor();
  if (auto self = weak_from_this().lock()) {  // null: the object is being destroyed
    if (!loop_.opening.empty()) loop_.opening.erase(this);
    loop_.closed.push_back(std::move(self));
  }
  place_.leave();
  if (tls_) loop_.secured.erase(this);
  tls_.reset();
  if (output_) loop_.return_output(std::move(output_));
  if (websocket_ && websocket_->staged) loop_.return_output(std::move(websocket_->staged));
  if (!showing_) drop_tail(tail_.size());
  if (listener_) listener_->options.live->fetch_sub(1, std::memory_order_relaxed);
  listener_.reset();
}

void Socket::close_descriptor() {
  if (descriptor_ >= 0) {
    (void)loop_.watch(descriptor_, *this, watched_, 0);
    ::close(descriptor_);
  }
  descriptor_ = -1;
  watched_ = 0;
  waiting_readable_ = waiting_writable_ = false;
}

void Socket::abandon() {
  handle_ = nullptr;
  handler_ = nullptr;
  if (phase_ != Phase::closed) release();
}

Error Socket::closed_here() const {
  return why_ ? *why_ : Error{port::net_errors::closed_here, peer_.address, 0};
}

void Socket::finish(Error why) {
  if (phase_ == Phase::closed) return;
  auto self = shared_from_this();
  if (phase_ == Phase::announcing) loop_.counters.proxy_failures.add();
  if (phase_ == Phase::upgrading) loop_.counters.upgrade_failures.add();
  release();
  if (auto* handler = std::exchange(handler_, nullptr)) handler->on_close(*handle_, why);
}

void Socket::finish_later(Error why) {
  release();
  loop_.post([self = shared_from_this(), error = std::move(why)] {
    if (auto* handler = std::exchange(self->handler_, nullptr)) handler->on_close(*self->handle_, error);
  });
}

}  // namespace ph::io
