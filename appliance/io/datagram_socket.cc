#include "io/datagram_socket.h"

#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <cerrno>

#include "io/input_watch.h"
#include "io/listen_address.h"
#include "io/socket_address.h"

namespace ph::io {
namespace {

/// The part of a receiver that its sockets share.
struct Destination {
  port::DatagramFn receive;
  uint64_t dropped = 0;
};

class UdpSocket final : public BoundSocket {
 public:
  UdpSocket(LoopState& loop, Descriptor descriptor, Destination& to)
      : loop_(loop), watch_(loop, std::move(descriptor), [this] { read(kBatchesPerTurn); }), to_(to) {}
  ~UdpSocket() override { count_dropped(); }

  /// Returns 0 or errno.
  int start() { return watch_.start(); }
  int descriptor() const override { return watch_.descriptor(); }
  void drain() { read(kBatchesToDrain); }

  void count_dropped() {
    std::array<uint32_t, SK_MEMINFO_VARS> numbers{};
    socklen_t size = sizeof numbers;
    if (::getsockopt(watch_.descriptor(), SOL_SOCKET, SO_MEMINFO, numbers.data(), &size) != 0) return;
    const uint32_t fresh = numbers[SK_MEMINFO_DROPS] - dropped_;  // it wraps
    dropped_ += fresh;
    to_.dropped += fresh;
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
        to_.receive({(*buffers_)[i].data(), messages[i].msg_len}, sender_text_);
      }
    }
  }

  LoopState& loop_;
  InputWatch watch_;
  Destination& to_;
  // Not initialized, so that only the pages of long datagrams become resident.
  std::unique_ptr<Buffers> buffers_ = std::make_unique_for_overwrite<Buffers>();
  asio::ip::tcp::endpoint sender_;  // of the last datagram
  std::string sender_text_;
  uint32_t dropped_ = 0;  // as the kernel counts
};

/// Returns a bound socket, or errno.
std::expected<Descriptor, int> bind_udp(const asio::ip::tcp::endpoint& at) {
  Descriptor socket(::socket(at.protocol().family(), SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!socket.open()) return std::unexpected(errno);
  permit_absent_address(socket.get());
  const int off = 0;
  if (at.address().is_v6() && ::setsockopt(socket.get(), IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) != 0)
    return std::unexpected(errno);
  (void)::setsockopt(socket.get(), SOL_SOCKET, SO_RCVBUF, &kDatagramQueueBytes, sizeof kDatagramQueueBytes);
  if (::bind(socket.get(), at.data(), static_cast<socklen_t>(at.size())) != 0) return std::unexpected(errno);
  return socket;
}

class DatagramReceiver final : public port::DatagramSocket {
 public:
  DatagramReceiver(LoopState& loop, const port::Endpoint& at, port::DatagramFn receive)
      : loop_(loop),
        to_{std::move(receive)},
        address_(loop, at, ListenAddress::Transport::udp, std::bind_front(&DatagramReceiver::open, this)) {}

  Result<> start() {
    PH_TRY(address_.bind());
    address_.follow();
    return {};
  }

  port::Endpoint local() const override { return address_.local(); }
  void drain() override { for_each(&UdpSocket::drain); }
  uint64_t dropped() override {
    for_each(&UdpSocket::count_dropped);
    return to_.dropped;
  }

 private:
  std::expected<std::unique_ptr<BoundSocket>, int> open(const ListenAddress::Opening& opening) {
    auto bound = bind_udp(opening.at);
    if (!bound) return std::unexpected(bound.error());
    auto socket = std::make_unique<UdpSocket>(loop_, std::move(*bound), to_);
    if (const int os_error = socket->start(); os_error != 0) return std::unexpected(os_error);
    return socket;
  }
  void for_each(void (UdpSocket::*action)()) const {
    for (const auto& [address, socket] : address_.sockets()) (dynamic_cast<UdpSocket&>(*socket).*action)();
  }

  LoopState& loop_;
  Destination to_;
  ListenAddress address_;
};

}  // namespace

Result<std::unique_ptr<port::DatagramSocket>> receive_datagrams_at(LoopState& loop, const port::Endpoint& at,
                                                                   port::DatagramFn receive) {
  auto receiver = std::make_unique<DatagramReceiver>(loop, at, std::move(receive));
  PH_TRY(receiver->start());
  return receiver;
}

}  // namespace ph::io
