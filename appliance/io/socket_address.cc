#include "io/socket_address.h"

#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>

#include "core/security/address.h"
#include "io/net_error.h"

namespace ph::io {
namespace {

constexpr int kLocalBacklog = 64;
constexpr mode_t kLocalMode = 0660;

/// Returns nullopt if the path is too long.
std::optional<sockaddr_un> local_address(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.empty() || path.size() >= sizeof address.sun_path) return std::nullopt;
  std::memcpy(address.sun_path, path.data(), path.size());
  return address;
}

int local_socket() {
  return ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

/// Removes a socket at which no process listens.
Result<> remove_stale(const std::string& path) {
  struct stat found{};
  if (::lstat(path.c_str(), &found) != 0) {
    if (errno == ENOENT) return {};
    return std::unexpected(net_error(path, errno));
  }
  if (!S_ISSOCK(found.st_mode)) return fail(port::net_errors::failed, path + " exists and is no socket");
  if (const auto connected = connect_local(path); connected || connected.error() != ECONNREFUSED) {
    if (connected) ::close(*connected);
    return fail(port::net_errors::in_use, path + ": another process listens there");
  }
  if (::unlink(path.c_str()) != 0 && errno != ENOENT) return std::unexpected(net_error(path, errno));
  return {};
}

}  // namespace

std::string address_text(const boost::asio::ip::tcp::endpoint& at) {
  const asio::ip::address address = at.address();
  const auto v6 = address.is_v6() ? address.to_v6() : asio::ip::make_address_v6(asio::ip::v4_mapped, address.to_v4());
  if (!v6.is_v4_mapped()) return port::Endpoint{v6.to_string(), at.port()}.to_string();
  // Asio formats with sprintf(), which is a noticeable part of accepting a connection.
  char port[6] = {':'};
  std::string text = security::Address{v6.to_bytes()}.to_string();
  text.append(port, std::to_chars(port + 1, std::end(port), at.port()).ptr);
  return text;
}

std::optional<boost::asio::ip::tcp::endpoint> end_of(int descriptor, int (*which)(int, sockaddr*, socklen_t*)) {
  boost::asio::ip::tcp::endpoint at;
  auto size = static_cast<socklen_t>(at.capacity());
  if (which(descriptor, at.data(), &size) != 0 || size > at.capacity()) return std::nullopt;
  at.resize(size);
  return at;
}

port::Peer peer_of(int descriptor, const sockaddr_storage& from) {
  port::Peer peer;
  if (from.ss_family == AF_UNIX) {
    peer.user = user_of(descriptor);
    peer.address = "uid " + (peer.user ? std::to_string(*peer.user) : "unknown");
    return peer;
  }
  boost::asio::ip::tcp::endpoint at;
  std::memcpy(at.data(), &from, std::min(at.capacity(), sizeof from));
  peer.address = address_text(at);
  return peer;
}

std::optional<uint32_t> user_of(int descriptor) {
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return std::nullopt;
  return peer.uid;
}

SocketPath::SocketPath(std::string path) : path_(std::move(path)) {
  if (struct stat found{}; ::lstat(path_.c_str(), &found) == 0) inode_ = found.st_ino;
}

SocketPath::~SocketPath() {
  if (struct stat found{}; ::lstat(path_.c_str(), &found) == 0 && found.st_ino == inode_) ::unlink(path_.c_str());
}

Result<int> listen_local(const std::string& path) {
  const auto address = local_address(path);
  if (!address)
    return fail(port::net_errors::failed, path + ": the path of a socket has 1 to " +
                                              std::to_string(sizeof sockaddr_un{}.sun_path - 1) + " characters");
  PH_TRY(remove_stale(path));
  const int descriptor = local_socket();
  if (descriptor < 0) return std::unexpected(net_error(path, errno));
  // The mode before bind() excludes other users from the first moment; the one after it undoes the umask.
  bool ok = ::fchmod(descriptor, kLocalMode) == 0;
  ok = ok && ::bind(descriptor, reinterpret_cast<const sockaddr*>(&*address), sizeof *address) == 0;
  ok = ok && ::chmod(path.c_str(), kLocalMode) == 0 && ::listen(descriptor, kLocalBacklog) == 0;
  if (ok) return descriptor;
  const int os_error = errno;
  ::close(descriptor);
  return std::unexpected(net_error(path, os_error));
}

std::expected<int, int> connect_local(const std::string& path) {
  const auto address = local_address(path);
  if (!address) return std::unexpected(ENAMETOOLONG);
  const int descriptor = local_socket();
  if (descriptor < 0) return std::unexpected(errno);
  if (::connect(descriptor, reinterpret_cast<const sockaddr*>(&*address), sizeof *address) == 0) return descriptor;
  const int os_error = errno;
  ::close(descriptor);
  return std::unexpected(os_error);
}

}  // namespace ph::io
