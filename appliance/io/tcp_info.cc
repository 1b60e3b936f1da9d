// TCP_INFO alone: the kernel's header with tcpi_bytes_acked and the C library's <netinet/tcp.h> exclude each other.
#include "io/tcp_info.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>

namespace ph::io {
namespace {

/// Returns zero in the fields that the kernel does not fill.
tcp_info info_of(int descriptor) {
  tcp_info info{};
  socklen_t size = sizeof info;
  (void)::getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &info, &size);
  return info;
}

}  // namespace

port::Transmission tcp_transmission(int descriptor) {
  const tcp_info info = info_of(descriptor);
  return {.acked = info.tcpi_bytes_acked,
          .pending = info.tcpi_unacked > 0 || info.tcpi_notsent_bytes > 0,
          .repeats = std::max(info.tcpi_retransmits, info.tcpi_probes),
          .quiet = info.tcpi_bytes_received > 0
                       ? std::optional<Duration>(std::chrono::milliseconds(info.tcpi_last_data_recv))
                       : std::nullopt};
}

Duration tcp_silence(int descriptor) {
  const tcp_info info = info_of(descriptor);
  const bool waits = info.tcpi_data_segs_out > 0 && info.tcpi_last_data_sent <= info.tcpi_last_data_recv;
  return std::chrono::milliseconds(waits ? info.tcpi_last_data_recv : 0);
}

void limit_tcp_segments(int descriptor, uint16_t bytes) {
  const int value = bytes;
  if (value > 0) (void)::setsockopt(descriptor, IPPROTO_TCP, TCP_MAXSEG, &value, sizeof value);
}

uint64_t tcp_bytes_received_at_rest(int descriptor) {
  const tcp_info info = info_of(descriptor);
  return info.tcpi_unacked == 0 ? info.tcpi_bytes_received : 0;
}

uint32_t tcp_accept_queue(int descriptor) {
  return info_of(descriptor).tcpi_unacked;  // the meaning of this field for a listening socket
}

}  // namespace ph::io
