// A plain TCP client for this room's tests.
#pragma once

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <optional>
#include <string>
#include <utility>

#include "port/network.h"

namespace ph::io {

/// A plain blocking client, for behaviour that the product's own connections never show.
class RawClient {
 public:
  /// `from`: its own address on loopback.
  explicit RawClient(const port::Endpoint& to, uint32_t from = INADDR_LOOPBACK)
      : descriptor_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    if (descriptor_ < 0) return;
    sockaddr_in own{};
    own.sin_family = AF_INET;
    own.sin_addr.s_addr = htonl(from);
    EXPECT_EQ(::bind(descriptor_, reinterpret_cast<sockaddr*>(&own), sizeof own), 0);
    sockaddr_in at{};
    at.sin_family = AF_INET;
    at.sin_port = htons(to.port);
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    connected = ::connect(descriptor_, reinterpret_cast<sockaddr*>(&at), sizeof at) == 0;
  }
  ~RawClient() { close(); }
  RawClient(const RawClient&) = delete;
  RawClient& operator=(const RawClient&) = delete;
  void send(std::string_view bytes) {
    ASSERT_GE(descriptor_, 0);
    EXPECT_EQ(::send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL), static_cast<ssize_t>(bytes.size()));
  }
  /// Returns the bytes that have arrived, without waiting; nullopt at the end or after a reset.
  std::optional<std::string> receive() {
    char buffer[65536];
    ssize_t got = ::recv(descriptor_, buffer, sizeof buffer, MSG_DONTWAIT);
    if (got > 0) return std::string(buffer, static_cast<size_t>(got));
    if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) return "";
    return std::nullopt;
  }
  void half_close() { ::shutdown(descriptor_, SHUT_WR); }
  void reset() {
    linger now{1, 0};
    ::setsockopt(descriptor_, SOL_SOCKET, SO_LINGER, &now, sizeof now);
    close();
  }
  void close() {
    if (descriptor_ >= 0) ::close(std::exchange(descriptor_, -1));
  }
  bool connected = false;

 private:
  int descriptor_;
};

}  // namespace ph::io
