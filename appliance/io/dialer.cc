#include "io/dialer.h"

#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <utility>

#include "base/printable.h"
#include "io/net_error.h"
#include "io/socket.h"
#include "io/socket_address.h"
#include "io/tcp_info.h"

namespace ph::io {
namespace {

constexpr size_t kRedialsOpenMax = 32;  // sockets

/// Returns the addresses with alternating families. The first address stays the first one.
Addresses alternating(const Addresses& addresses) {
  Addresses first, second, out;
  for (const auto& address : addresses)
    (address.is_v6() == addresses.front().is_v6() ? first : second).push_back(address);
  for (size_t i = 0; out.size() < addresses.size(); ++i) {
    if (i < first.size()) out.push_back(first[i]);
    if (i < second.size()) out.push_back(second[i]);
  }
  return out;
}

}  // namespace

/// The connection to one address.
struct Dialer::Try final : EventTarget {
  Try(Dialer& dialer, int socket, const Target& peer)
      : owner(dialer), descriptor(socket), to(peer), address(peer.choice.address) {}
  void on_event(uint32_t) override {
    if (descriptor < 0) return;
    const auto dialer = owner.shared_from_this();
    dialer->asked_ ? dialer->read_proxy(*this) : dialer->answered(*this);
  }

  Dialer& owner;   // valid while there is a descriptor
  int descriptor;  // -1: the attempt has ended
  Target to;
  std::string address;
  uint32_t watched = 0;
};

Dialer::Dialer(LoopState& loop, port::Endpoint to, const port::ConnectOptions& options, Done done)
    : loop_(loop),
      to_(std::move(to)),
      proxy_(options.proxy),
      timeout_(options.connect_timeout),
      proxy_timeout_(std::max(options.handshake_timeout, loop.handshake_timeout)),
      redial_after_(options.redial_after),
      path_(options.path),
      done_(std::move(done)),
      timer_(loop.timers) {}

Dialer::~Dialer() {
  while (!open_.empty()) close(*open_.back());
}

void Dialer::start() {
  const port::Endpoint& first = proxy_ ? proxy_->at : to_;
  boost::system::error_code not_numeric;
  const auto address = boost::asio::ip::make_address(first.host, not_numeric);
  if (!not_numeric) return dial({address});
  last_ = Error{port::net_errors::timeout, first.to_string() + ": looking up the name", 0};
  Addresses known = loop_.resolver->last_known(first.host);
  const Duration wait = known.empty() ? port::kLookupTimeout : kKnownNameWait;
  timer_.start(wait, [this, known = std::move(known)] { dial(known); });
  loop_.resolver->resolve(first.host, [weak = weak_from_this()](const Result<Addresses>& found) {
    const auto self = weak.lock();
    if (!self || self->dialed_at_) return;
    if (!found) self->last_ = found.error();
    self->dial(found.value_or(Addresses()));
  });
}

void Dialer::dial(const Addresses& addresses) {
  dialed_at_ = loop_.now();
  std::vector<boost::asio::ip::tcp::endpoint> ends;
  std::vector<std::string> texts;
  for (const auto& address : alternating(addresses))
    texts.push_back(address_text(ends.emplace_back(address, (proxy_ ? proxy_->at : to_).port)));
  PathMemory no_memory;
  for (PathMemory::Choice& choice : (path_ ? *path_->memory : no_memory).choose(texts, loop_.now())) {
    const auto& at = ends[choice.index];
    if (at.address().is_loopback()) choice.segment_max = 0;
    untried_.insert(untried_.begin(), {at, std::move(choice)});
  }
  if (path_) path_->addresses = ends.size();
  try_next();
}

/// Returns false if the attempt has failed at once.
bool Dialer::begin(const Target& to) {
  if (path_) path_->choice = to.choice;
  const int descriptor = ::socket(to.at.protocol().family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  int error = descriptor < 0 ? errno : 0;
  Try& attempt = *open_.emplace_back(std::make_shared<Try>(*this, descriptor, to));
  if (error == 0) limit_tcp_segments(descriptor, to.choice.segment_max);
  if (error == 0 && ::connect(descriptor, to.at.data(), static_cast<socklen_t>(to.at.size())) != 0) error = errno;
  if (error == 0 || error == EINPROGRESS || error == EINTR)
    error = loop_.watch(descriptor, attempt, attempt.watched, EPOLLOUT);
  if (error == 0) return true;
  last_ = net_error(attempt.address, error);
  close(attempt);
  return false;
}

void Dialer::try_next() {
  for (bool begun = false; !begun && !untried_.empty(); untried_.pop_back()) {
    const Duration early = dialed_at_.value_or(Instant{}) + untried_.back().choice.delay - loop_.now();
    if (!open_.empty() && early > Duration::zero()) return timer_.start(early, [this] { try_next(); });
    begun = begin(untried_.back());
  }
  if (open_.empty()) return finish(nullptr);
  if (!untried_.empty()) return timer_.start(std::min(kAttemptDelay, timeout_ / 2), [this] { try_next(); });
  await_answer(timeout_);
}

void Dialer::await_answer(Duration left) {
  if (redial_after_ > Duration::zero() && left > redial_after_)
    return timer_.start(redial_after_, [this, left] {
      std::map<std::string, Target> silent;
      for (const auto& attempt : open_) silent.emplace(attempt->address, attempt->to);
      for (const auto& [address, to] : silent)
        if (open_.size() < kRedialsOpenMax) begin(to);
      await_answer(left - redial_after_);
    });
  timer_.start(left, [this] {
    last_ = Error{port::net_errors::timeout, open_.back()->address + ": no answer", 0};
    finish(nullptr);
  });
}

void Dialer::answered(Try& attempt) {
  int error = 0;
  socklen_t size = sizeof error;
  if (::getsockopt(attempt.descriptor, SOL_SOCKET, SO_ERROR, &error, &size) != 0) error = errno;
  const auto there = end_of(attempt.descriptor, ::getpeername);
  if (error == 0 && !there) error = ENOTCONN;
  // A connection to a free port of the ephemeral range on this host can meet itself (simultaneous open).
  if (error == 0 && there == end_of(attempt.descriptor, ::getsockname)) error = ECONNREFUSED;
  if (error != 0) return give_up(attempt, net_error(attempt.address, error));
  set_stream_options(attempt.descriptor);
  if (path_) *path_ = {path_->memory, attempt.to.choice, path_->addresses, true};
  proxy_ ? ask_proxy(attempt) : finish(&attempt);
}

void Dialer::give_up(Try& attempt, Error why) {
  last_ = std::move(why);
  close(attempt);
  if (open_.empty() || !untried_.empty()) try_next();
}

/// The loop keeps the attempt until the end of its iteration, which may still have an event for it.
void Dialer::close(Try& attempt) {
  if (attempt.descriptor >= 0) {
    (void)loop_.watch(attempt.descriptor, attempt, attempt.watched, 0);
    ::close(std::exchange(attempt.descriptor, -1));
  }
  const auto found = std::ranges::find(open_, &attempt, &std::shared_ptr<Try>::get);
  loop_.closed.push_back(std::move(*found));
  open_.erase(found);
}

// --- the proxy (RFC 9110 9.3.6)

void Dialer::ask_proxy(Try& attempt) {
  while (open_.size() > 1) close(*(open_.back().get() == &attempt ? open_.front() : open_.back()));
  asked_ = true;
  const std::string target = to_.to_string();
  std::string request = "CONNECT " + target + " HTTP/1.1\r\nHost: " + target + "\r\n";
  if (!proxy_->authorization.empty()) request += "Proxy-Authorization: " + proxy_->authorization + "\r\n";
  request += "\r\n";
  // The buffer of a new socket has room for the request.
  if (::send(attempt.descriptor, request.data(), request.size(), MSG_NOSIGNAL) != std::ssize(request) ||
      loop_.watch(attempt.descriptor, attempt, attempt.watched, EPOLLIN) != 0)
    return proxy_failed("the connection broke");
  timer_.start(proxy_timeout_, [this] { proxy_failed("no answer to CONNECT", ETIMEDOUT); });
}

/// Reads only the head of the response, because the bytes behind it belong to the server.
void Dialer::read_proxy(Try& attempt) {
  constexpr std::string_view kEnd = "\r\n\r\n";
  char* const buffer = loop_.read_buffer.get();
  const ssize_t seen = ::recv(attempt.descriptor, buffer, kProxyHeadMax - head_.size(), MSG_PEEK);
  if (seen < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (seen <= 0) return proxy_failed("the connection ended before the answer to CONNECT");
  const size_t before = head_.size();
  head_.append(buffer, static_cast<size_t>(seen));
  if (const size_t end = head_.find(kEnd); end != head_.npos) head_.resize(end + kEnd.size());
  (void)::recv(attempt.descriptor, buffer, head_.size() - before, 0);
  const bool is_http = std::string_view("HTTP/1.").starts_with(std::string_view(head_).substr(0, 7));
  if (!is_http || head_.size() == kProxyHeadMax) return proxy_failed("the answer to CONNECT is not HTTP");
  if (!head_.ends_with(kEnd)) return;
  const std::string line = head_.substr(0, std::min<size_t>(head_.find('\r'), 120));
  const std::string status = line.substr(std::min<size_t>(line.size(), 9));  // behind "HTTP/1.1 "
  if (!status.starts_with('2')) return proxy_failed("CONNECT refused: " + printable(status));
  attempt.address = to_.to_string();
  finish(&attempt);
}

void Dialer::proxy_failed(const std::string& reason, int os_error) {
  last_ = Error{port::net_errors::proxy, proxy_->at.to_string() + ": " + reason, os_error};
  finish(nullptr);
}

void Dialer::finish(Try* winner) {
  const auto self = shared_from_this();
  timer_.cancel();
  if (path_) path_->memory->dialed(path_->connected);
  if (proxy_ && !winner)
    last_ = Error{port::net_errors::proxy,
                  to_.to_string() + ": proxy " + proxy_->at.to_string() + ": " + port::connection_cause(last_),
                  last_.code == port::net_errors::timeout ? ETIMEDOUT : last_.os_error};
  Result<Dialed> outcome = std::unexpected(last_);
  if (winner) {
    (void)loop_.watch(winner->descriptor, *winner, winner->watched, 0);
    outcome = Dialed{std::exchange(winner->descriptor, -1), winner->address};
  }
  while (!open_.empty()) close(*open_.back());
  std::exchange(done_, nullptr)(std::move(outcome));
}

}  // namespace ph::io
