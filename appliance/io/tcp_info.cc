// TCP_INFO alone: the kernel's header with tcpi_bytes_acked and the C library's <netinet/tcp.h> exclude each other.
#include "io/tcp_info.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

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

uint64_t tcp_bytes_acked(int descriptor) {
  return info_of(descriptor).tcpi_bytes_acked;
}

uint64_t tcp_bytes_received_at_rest(int descriptor) {
  const tcp_info info = info_of(descriptor);
  return info.tcpi_unacked == 0 ? info.tcpi_bytes_received : 0;
}

uint32_t tcp_accept_queue(int descriptor) {
  return info_of(descriptor).tcpi_unacked;  // the meaning of this field for a listening socket
}

}  // namespace ph::io
