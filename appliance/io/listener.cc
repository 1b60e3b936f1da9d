#include "io/listener.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <map>
#include <optional>
#include <thread>

#include "base/log.h"
#include "base/number_text.h"
#include "core/security/address.h"
#include "io/clock.h"
#include "io/descriptor_limit.h"
#include "io/input_watch.h"
#include "io/listen_address.h"
#include "io/net_error.h"
#include "io/socket.h"
#include "io/socket_address.h"
#include "io/tcp_info.h"

namespace ph::io {
namespace {

using asio::ip::tcp;

constexpr int kBacklog = 4096;
constexpr int kBindAttempts = 6;
constexpr Duration kBindPause = 4ms;  // and one more after each attempt
constexpr Duration kTellAgain = 10s;  // that accepting pauses, over and over

/// Accepts connections. accept_some() keeps it alive while a handler destroys the listener.
class Acceptor final : public std::enable_shared_from_this<Acceptor> {
 public:
  Acceptor(LoopState& loop, int descriptor, port::Endpoint at, std::shared_ptr<ListenerState> state)
      : loop_(loop),
        socket_(loop, Descriptor(descriptor), [this] { accept_some(); }),
        pause_(loop.timers),
        state_(std::move(state)),
        local_(std::move(at)) {
    if (local_.is_local())
      path_.emplace(local_.host);
    else if (const auto own = end_of(descriptor, ::getsockname))
      local_ = {own->address().to_string(), own->port()};
  }

  /// Returns 0 or errno.
  int start() { return socket_.start(); }
  int descriptor() const { return socket_.descriptor(); }

  void stop() {
    socket_.close();
    pause_.cancel();
    path_.reset();
  }

  const port::Endpoint& local() const { return local_; }

 private:
  bool is_listed_proxy(const std::string& peer) const {
    if (state_->options.proxies.empty()) return true;
    const auto address = security::address_of_peer(peer);
    return address && std::ranges::any_of(state_->proxies, [&](const auto& proxy) { return proxy.contains(*address); });
  }

  void accept_some() {
    const auto self = shared_from_this();
    // With an empty queue, accept4() creates and destroys a socket, which costs a tenth of a whole CONNECT.
    const auto queued = static_cast<int>(tcp_accept_queue(socket_.descriptor()));
    for (int left = queued > 0 ? std::min(queued, kAcceptsPerTurn) : kAcceptsPerTurn; left > 0; --left) {
      sockaddr_storage from{};
      socklen_t size = sizeof from;
      int descriptor =
          ::accept4(socket_.descriptor(), reinterpret_cast<sockaddr*>(&from), &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
      if (descriptor < 0) {
        if (errno == EAGAIN || errno == EWOULDBLOCK) return;
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) return pause(errno);
        continue;  // that one client failed: ECONNABORTED, EPROTO and the network's errors (accept(2))
      }
      if (static_cast<size_t>(descriptor) >= descriptor_ceiling(local_.is_local())) {
        ::close(descriptor);
        loop_.counters.refused_descriptors.add();
        return pause(EMFILE);
      }
      port::Peer peer = peer_of(descriptor, from);
      if (!is_listed_proxy(peer.address)) {
        ::close(descriptor);
        log_warn("proxy_not_listed", {{"listener", local().to_string()}, {"peer", peer.address}});
        continue;
      }
      // Counted before it is compared: listeners of other loops may count at the same time.
      const size_t most = PeerBudget::accepted_max(state_->options.connections_max);
      if (state_->options.live->fetch_add(1, std::memory_order_relaxed) >= most) {
        state_->options.live->fetch_sub(1, std::memory_order_relaxed);
        ::close(descriptor);
        loop_.counters.refused_full.add();
        log_warn("connection_refused_full", {{"listener", local().to_string()},
                                             {"peer", peer.address},
                                             {"connections_max", state_->options.connections_max}});
        continue;
      }
      std::make_shared<Socket>(loop_)->accepted(descriptor, std::move(peer), state_);
      if (state_->stopped) return;
    }
  }

  void pause(int os_error) {
    loop_.counters.accept_pauses.add();
    if (const Instant now = steady_now(); now - told_at_ >= kTellAgain) {
      told_at_ = now;
      log_error("accepting_paused", {{"listener", local().to_string()},
                                     {"error", net_error("accept", os_error).to_string()},
                                     {"descriptors_max", descriptor_limit()}});
    }
    socket_.pause();
    resume_later();
  }

  void resume_later() {
    pause_.start(kAcceptPause, [this] {
      if (socket_.start() != 0) resume_later();
    });
  }

  LoopState& loop_;
  InputWatch socket_;
  LoopTimer pause_;
  std::shared_ptr<ListenerState> state_;
  port::Endpoint local_;
  std::optional<SocketPath> path_;  // of a Unix socket
  Instant told_at_{};               // of a pause
};

class AcceptingSocket final : public BoundSocket {
 public:
  explicit AcceptingSocket(std::shared_ptr<Acceptor> acceptor) : acceptor_(std::move(acceptor)) {}
  ~AcceptingSocket() override { acceptor_->stop(); }
  int descriptor() const override { return acceptor_->descriptor(); }

 private:
  const std::shared_ptr<Acceptor> acceptor_;
};

/// A bound address without a queue for connections.
class ReservedSocket final : public BoundSocket {
 public:
  explicit ReservedSocket(int descriptor) : descriptor_(descriptor) {}
  int descriptor() const override { return descriptor_.get(); }

 private:
  const Descriptor descriptor_;
};

/// `shared`: other sockets of this process can listen at the address. `shared_later`: only those that are opened later.
/// `reserved`: like shared_later, without a queue. `reserved_beside`: like reserved, although a socket listens already.
enum class Binding : uint8_t { alone, shared, shared_later, reserved, reserved_beside };

std::expected<int, int> bind_listen(const tcp::endpoint& at, Binding how);

/// Binds an address that only listeners of this process may share. With SO_REUSEPORT alone, a second process of the
/// same user could also listen, and the kernel would distribute clients over both. Therefore the port is first bound
/// without it, which fails if any process listens there, and then opened for this process.
std::expected<int, int> bind_first(const tcp::endpoint& at) {
  auto guard = bind_listen(at, Binding::shared_later);
  if (!guard) return guard;
  auto descriptor = bind_listen(at, Binding::shared);
  ::close(*guard);
  return descriptor;
}

/// Two that begin to listen at one moment both fail: to each the other seems to listen already. So a port in use is
/// tried again after a moment of random length, a few times.
std::expected<int, int> bind_patiently(const tcp::endpoint& at, Binding how, int attempts, Random& random) {
  for (int attempt = 1;; ++attempt) {
    auto descriptor = how == Binding::shared ? bind_first(at) : bind_listen(at, how);
    if (descriptor || descriptor.error() != EADDRINUSE || attempt == attempts) return descriptor;
    std::this_thread::sleep_for(random.jitter(kBindPause * attempt));
  }
}

/// Returns the number in an environment variable, or 0.
int number_in(const char* variable) {
  const char* value = ::secure_getenv(variable);
  return parse_number<int>(value ? value : "").value_or(0);
}

int socket_option(int descriptor, int name) {
  int value = 0;
  socklen_t size = sizeof value;
  return ::getsockopt(descriptor, SOL_SOCKET, name, &value, &size) == 0 ? value : 0;
}

/// Returns the listening TCP sockets of socket activation (sd_listen_fds(3)) by address. They are never closed: each
/// listener uses a duplicate, so that all workers, and listeners after a reload, can use the same socket.
std::map<tcp::endpoint, int> adopt_inherited_sockets() {
  constexpr int kFirst = 3;
  std::map<tcp::endpoint, int> sockets;
  const int count = number_in("LISTEN_PID") == ::getpid() ? number_in("LISTEN_FDS") : 0;
  for (int descriptor = kFirst; descriptor - kFirst < count; ++descriptor) {
    if (::fcntl(descriptor, F_SETFD, FD_CLOEXEC) != 0) break;
    const bool listens =
        socket_option(descriptor, SO_PROTOCOL) == IPPROTO_TCP && socket_option(descriptor, SO_ACCEPTCONN) != 0;
    const auto at = listens ? end_of(descriptor, ::getsockname) : std::nullopt;
    if (!at || ::fcntl(descriptor, F_SETFL, O_NONBLOCK) != 0) {
      log_warn("inherited_socket_ignored", {{"descriptor", descriptor}, {"reason", "not a listening TCP socket"}});
      continue;
    }
    set_stream_options(descriptor);
    sockets.emplace(*at, descriptor);
    log_info("socket_inherited", {{"address", address_text(*at)}});
  }
  return sockets;
}

/// Returns a bound descriptor, or errno.
std::expected<int, int> bind_listen(const tcp::endpoint& at, Binding how) {
  static const auto kInherited = adopt_inherited_sockets();
  if (const auto found = kInherited.find(at); found != kInherited.end()) {
    const int duplicate = ::fcntl(found->second, F_DUPFD_CLOEXEC, 0);
    if (duplicate < 0) return std::unexpected(errno);
    return duplicate;
  }
  int descriptor = ::socket(at.protocol().family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (descriptor < 0) return std::unexpected(errno);
  int on = 1;
  int off = 0;
  permit_absent_address(descriptor);
  bool ok = ::setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0;
  if (how == Binding::shared || how == Binding::reserved_beside)
    ok = ok && ::setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) == 0;
  if (at.protocol() == tcp::v6() && at.address().is_unspecified())
    ok = ok && ::setsockopt(descriptor, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) == 0;
  ok = ok && ::bind(descriptor, at.data(), static_cast<socklen_t>(at.size())) == 0;
  if (how < Binding::reserved) ok = ok && ::listen(descriptor, kBacklog) == 0;
  if (how >= Binding::shared_later) ok = ok && ::setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) == 0;
  if (ok) set_stream_options(descriptor);  // accepted sockets inherit the options
  if (ok) return descriptor;
  int os_error = errno;
  ::close(descriptor);
  return std::unexpected(os_error);
}

/// Returns false if SYN cookies are known to be off. Deferred connections of one peer could then fill the SYN queue.
bool has_syn_cookies() {
  return std::ifstream("/proc/sys/net/ipv4/tcp_syncookies").get() != '0';
}

using Opened = std::expected<std::unique_ptr<BoundSocket>, int>;

/// The sockets of all its addresses share the limits, the pace and the accept function.
class IoListener final : public port::Listener {
 public:
  IoListener(LoopState& loop, port::ListenOptions options, port::AcceptFn accept) : loop_(loop) {
    take(std::move(options));
    if (!state_->options.live) state_->options.live = std::make_shared<std::atomic<size_t>>(0);
    state_->accept = std::move(accept);
    if (state_->options.accepts_a_second > 0) state_->admission = std::make_unique<Admission>(loop, state_->options);
  }
  ~IoListener() override {
    state_->stopped = true;
    if (state_->admission) state_->admission->stop();
  }

  Result<> listen_at_path(const port::Endpoint& at) {
    PH_ASSIGN(const int descriptor, listen_local(at.host));
    Opened socket = accept_at(descriptor, at);
    if (!socket) return std::unexpected(net_error(at.to_string(), socket.error()));
    unix_socket_ = std::move(*socket);
    local_ = at;
    return {};
  }

  Result<> listen_at_address(const port::Endpoint& at) {
    address_ = std::make_unique<ListenAddress>(loop_, at, ListenAddress::Transport::tcp,
                                               std::bind_front(&IoListener::open, this));
    PH_TRY(address_->bind());
    if (!state_->options.reserves) address_->follow();
    local_ = address_->local();
    return {};
  }

  port::Endpoint local() const override { return local_; }
  void set_options(port::ListenOptions options) override {
    options.live = state_->options.live;  // each open connection has counted there
    take(std::move(options));
  }

 private:
  void take(port::ListenOptions options) {
    state_->options = std::move(options);
    state_->proxies.clear();
    for (const std::string& text : state_->options.proxies)
      if (const auto network = security::parse_network(text)) state_->proxies.push_back(*network);
  }

  Opened open(const ListenAddress::Opening& opening) {
    const port::ListenOptions& options = state_->options;
    const Binding reserved = options.joins ? Binding::reserved_beside : Binding::reserved;
    const Binding how = options.reserves ? reserved : options.reuse_port ? Binding::shared : Binding::alone;
    // If no worker has an address of a name, a stranger may have it, and must not be joined.
    const bool joins = options.reserves ? options.joins : opening.held.value_or(options.joins);
    const auto descriptor = joins || opening.at.port() == 0
                                ? bind_listen(opening.at, how)
                                : bind_patiently(opening.at, how, opening.late ? 1 : kBindAttempts, loop_.random);
    if (!descriptor) return std::unexpected(descriptor.error());
    if (options.reserves) return std::make_unique<ReservedSocket>(*descriptor);
    // Also if it is off: an inherited socket may have the option from an earlier listener.
    const int defer_seconds = options.defer_accept && has_syn_cookies() ? 1 : 0;
    (void)::setsockopt(*descriptor, IPPROTO_TCP, TCP_DEFER_ACCEPT, &defer_seconds, sizeof defer_seconds);
    return accept_at(*descriptor, {});
  }

  /// Begins to accept at a listening socket. `path`: of a Unix socket; empty for TCP.
  Opened accept_at(int descriptor, const port::Endpoint& path) {
    auto acceptor = std::make_shared<Acceptor>(loop_, descriptor, path, state_);
    if (const int os_error = acceptor->start(); os_error != 0) return std::unexpected(os_error);
    return std::make_unique<AcceptingSocket>(std::move(acceptor));
  }

  LoopState& loop_;
  const std::shared_ptr<ListenerState> state_ = std::make_shared<ListenerState>();
  std::unique_ptr<ListenAddress> address_;  // one of these two is null
  std::unique_ptr<BoundSocket> unix_socket_;
  port::Endpoint local_;
};

}  // namespace

Result<std::unique_ptr<port::Listener>> listen_at(LoopState& loop, const port::Endpoint& at,
                                                  port::ListenOptions options, port::AcceptFn accept) {
  auto listener = std::make_unique<IoListener>(loop, std::move(options), std::move(accept));
  PH_TRY(at.is_local() ? listener->listen_at_path(at) : listener->listen_at_address(at));
  return listener;
}

}  // namespace ph::io
