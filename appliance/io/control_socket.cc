#include "io/control_socket.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <filesystem>

#include "io/clock.h"
#include "io/input_watch.h"

namespace ph::io {
namespace {

constexpr size_t kControlMessageMax = 4096;      // the rest of a message is dropped
constexpr size_t kControlConnectionsMax = 16;    // without a request; further ones are closed
constexpr timeval kControlConnectWait = {5, 0};  // while the backlog is full

struct ControlName {
  Descriptor directory;
  sockaddr_un address{};
  socklen_t size = 0;

  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&address); }
};

/// Uses the identity of the directory instead of its path: containers in the network of their host have equal paths.
Result<ControlName> control_name(const std::string& config, ErrorCode code) {
  const std::filesystem::path file(config);
  const std::string directory = file.has_parent_path() ? file.parent_path().string() : ".";
  ControlName out{.directory = Descriptor(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC))};
  struct stat found{};
  if (!out.directory.open() || ::fstat(out.directory.get(), &found) != 0) return fail_errno(code, directory, errno);
  std::string name = fmt::format("posthouse/{:x}/{:x}/{}", found.st_dev, found.st_ino, file.filename().string());
  name.resize(std::min(name.size(), sizeof out.address.sun_path - 1));
  out.address.sun_family = AF_UNIX;
  std::ranges::copy(name, &out.address.sun_path[1]);
  out.size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + name.size());
  return out;
}

bool read_peer_ids(int connection, ucred& out) {
  socklen_t size = sizeof out;
  return ::getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &out, &size) == 0;
}

bool add_to_epoll(int events, int descriptor) {
  epoll_event event{.events = EPOLLIN, .data = {.fd = descriptor}};
  return ::epoll_ctl(events, EPOLL_CTL_ADD, descriptor, &event) == 0;
}

bool send_control_message(int connection, std::string_view text) {
  return ::send(connection, text.data(), std::min(text.size(), kControlMessageMax), MSG_NOSIGNAL | MSG_DONTWAIT) > 0;
}

/// Returns an empty text if the connection has ended.
std::string receive_control_message(int connection) {
  std::array<char, kControlMessageMax> bytes{};
  const ssize_t size = ::recv(connection, bytes.data(), bytes.size(), MSG_DONTWAIT);
  return {bytes.data(), static_cast<size_t>(std::max<ssize_t>(size, 0))};
}

int whole_milliseconds(Duration time) {
  return static_cast<int>(std::chrono::ceil<std::chrono::milliseconds>(std::max(time, Duration::zero())).count());
}

}  // namespace

bool ControlRequest::answer(const Result<>& result) const {
  return send_control_message(connection.get(), result ? "+" : "-" + result.error().to_string());
}

Result<ControlSocket> ControlSocket::open(const std::string& config) {
  PH_ASSIGN(ControlName name, control_name(config, control_errors::failed));
  ControlSocket out;
  out.directory_ = std::move(name.directory);
  out.listener_ = Descriptor(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  out.events_ = Descriptor(::epoll_create1(EPOLL_CLOEXEC));
  const int listener = out.listener_.get();
  if (!out.listener_.open() || !out.events_.open() || ::bind(listener, name.get(), name.size) != 0 ||
      ::listen(listener, SOMAXCONN) != 0 || !add_to_epoll(out.events_.get(), listener))
    return fail_errno(control_errors::failed, "control socket for " + config, errno);
  return out;
}

void ControlSocket::accept() {
  Descriptor connection(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
  const int number = connection.get();
  ucred peer{};
  if (!connection.open() || !read_peer_ids(number, peer) || (peer.uid != 0 && peer.uid != ::geteuid())) return;
  if (connections_.size() < kControlConnectionsMax && add_to_epoll(events_.get(), number))
    connections_.emplace(number, std::move(connection));
}

std::optional<ControlRequest> ControlSocket::next(Duration wait) {
  epoll_event event{};
  if (::epoll_wait(events_.get(), &event, 1, whole_milliseconds(wait)) != 1) return std::nullopt;
  const int number = event.data.fd;
  auto entry = connections_.extract(number);
  if (entry.empty()) {
    accept();
    return std::nullopt;
  }
  ::epoll_ctl(events_.get(), EPOLL_CTL_DEL, number, nullptr);
  std::string text = receive_control_message(number);
  if (text.empty()) return std::nullopt;
  return ControlRequest{std::move(text), std::move(entry.mapped())};
}

Result<std::shared_ptr<void>> ControlSocket::watch(IoLoop& loop, port::Task ready) const {
  Descriptor copy(::fcntl(events_.get(), F_DUPFD_CLOEXEC, 0));
  if (!copy.open()) return fail_errno(control_errors::failed, "control socket", errno);
  auto out = std::make_shared<InputWatch>(loop.state(), std::move(copy), std::move(ready));
  if (const int os_error = out->start(); os_error != 0)
    return fail_errno(control_errors::failed, "control socket", os_error);
  return out;
}

Result<ControlClient> ControlClient::connect(const std::string& config) {
  PH_ASSIGN(const ControlName name, control_name(config, control_errors::unreachable));
  ControlClient out;
  out.connection_ = Descriptor(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0));
  const int connection = out.connection_.get();
  if (!out.connection_.open() ||
      ::setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &kControlConnectWait, sizeof kControlConnectWait) != 0 ||
      ::connect(connection, name.get(), name.size) != 0 || !read_peer_ids(connection, out.peer_))
    return fail_errno(control_errors::unreachable, "no node runs with " + config, errno);
  return out;
}

Result<> ControlClient::ask(std::string_view request, Duration timeout) const {
  const auto ended = [] { return fail(control_errors::unreachable, "the process of the node has ended"); };
  if (!send_control_message(connection_.get(), request)) return ended();
  const Instant deadline = io::steady_now() + timeout;
  for (pollfd input{connection_.get(), POLLIN, 0}; input.revents == 0;) {
    const int ready = ::poll(&input, 1, whole_milliseconds(deadline - io::steady_now()));
    if (ready == 0) return fail(control_errors::failed, fmt::format("no answer of the node within {} s", timeout / 1s));
    if (ready < 0 && errno != EINTR) return fail_errno(control_errors::failed, "control socket", errno);
  }
  const std::string answer = receive_control_message(connection_.get());
  if (answer.empty()) return ended();
  if (answer != "+") return fail(control_errors::refused, answer.substr(1));
  return {};
}

}  // namespace ph::io
