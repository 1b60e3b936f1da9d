#include "io/datagram_socket.h"

#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <cerrno>

#include "io/input_watch.h"
#include "io/listener.h"
#include "io/net_error.h"
#include "io/socket_address.h"

namespace ph::io {
namespace {

class UdpSocket final : public port::DatagramSocket {
 public:
  UdpSocket(LoopState& loop, Descriptor descriptor, port::DatagramFn receive)
      : loop_(loop),
        watch_(loop, std::move(descriptor), [this] { read(kBatchesPerTurn); }),
        receive_(std::move(receive)) {}

  /// Returns 0 or errno.
  int start() { return watch_.start(); }

  port::Endpoint local() const override {
    const auto own = end_of(watch_.descriptor(), ::getsockname);
    return own ? port::Endpoint{own->address().to_string(), own->port()} : port::Endpoint{};
  }

  void drain() override { read(kBatchesToDrain); }

  uint64_t dropped() override {
    std::array<uint32_t, SK_MEMINFO_VARS> numbers{};
    socklen_t size = sizeof numbers;
    if (::getsockopt(watch_.descriptor(), SOL_SOCKET, SO_MEMINFO, numbers.data(), &size) == 0)
      dropped_ += static_cast<uint32_t>(numbers[SK_MEMINFO_DROPS] - static_cast<uint32_t>(dropped_));  // it wraps
    return dropped_;
  }

 private:
  static constexpr size_t kBatch = 32;
  static constexpr size_t kDatagramMax = 64UL * 1024;
  static constexpr int kBatchesPerTurn = 16;
  static constexpr int kBatchesToDrain = 1024;  // more than the queue holds; a sender that goes on cannot extend it
  using Buffers = std::array<std::array<char, kDatagramMax>, kBatch>;

  void read(int batches) {
    std::array<asio::ip::tcp::endpoint, kBatch> senders;
    std::array<iovec, kBatch> parts{};
    std::array<mmsghdr, kBatch> messages{};
    for (int count = kBatch; count == kBatch && batches > 0; --batches) {
      for (size_t i = 0; i < kBatch; ++i) {
        parts[i] = {(*buffers_)[i].data(), kDatagramMax};
        messages[i].msg_hdr = {.msg_name = senders[i].data(),
                               .msg_namelen = static_cast<socklen_t>(senders[i].capacity()),
                               .msg_iov = &parts[i],
                               .msg_iovlen = 1};
      }
      count = ::recvmmsg(watch_.descriptor(), messages.data(), kBatch, MSG_DONTWAIT, nullptr);
      for (int i = 0; i < count; ++i) {
        if (sender_text_.empty() || senders[i] != sender_) {
          sender_ = senders[i];
          sender_text_ = address_text(sender_);
        }
        loop_.counters.bytes_read.add(messages[i].msg_len);
        receive_({(*buffers_)[i].data(), messages[i].msg_len}, sender_text_);
      }
    }
  }

  LoopState& loop_;
  InputWatch watch_;
  port::DatagramFn receive_;
  // Not initialized, so that only the pages of long datagrams become resident.
  std::unique_ptr<Buffers> buffers_ = std::make_unique_for_overwrite<Buffers>();
  asio::ip::tcp::endpoint sender_;  // of the last datagram
  std::string sender_text_;
  uint64_t dropped_ = 0;
};

/// Returns a bound socket, or errno.
std::expected<Descriptor, int> bind_udp(const asio::ip::tcp::endpoint& at) {
  Descriptor socket(::socket(at.protocol().family(), SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!socket.open()) return std::unexpected(errno);
  const int off = 0;
  if (at.address().is_v6() && ::setsockopt(socket.get(), IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) != 0)
    return std::unexpected(errno);
  (void)::setsockopt(socket.get(), SOL_SOCKET, SO_RCVBUF, &kDatagramQueueBytes, sizeof kDatagramQueueBytes);
  if (::bind(socket.get(), at.data(), static_cast<socklen_t>(at.size())) != 0) return std::unexpected(errno);
  return socket;
}

}  // namespace

Result<std::unique_ptr<port::DatagramSocket>> receive_datagrams_at(LoopState& loop, const port::Endpoint& at,
                                                                   port::DatagramFn receive) {
  PH_ASSIGN(const auto candidates, listen_candidates(at));
  std::expected<Descriptor, int> bound = std::unexpected(EADDRNOTAVAIL);
  for (const auto& candidate : candidates)
    if (bound = bind_udp(candidate); bound || bound.error() == EADDRINUSE) break;
  if (!bound) return std::unexpected(net_error(at.to_string() + " (UDP)", bound.error()));
  auto socket = std::make_unique<UdpSocket>(loop, std::move(*bound), std::move(receive));
  if (const int os_error = socket->start(); os_error != 0) return std::unexpected(net_error(at.to_string(), os_error));
  return socket;
}

}  // namespace ph::io
