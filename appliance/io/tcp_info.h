// Values of a TCP socket that the kernel reports with TCP_INFO.
#pragma once

#include <cstdint>

namespace ph::io {

/// Returns the number of bytes that the peer has acknowledged; 0 if the kernel does not report it.
uint64_t tcp_bytes_acked(int descriptor);
/// Returns the number of bytes that the peer has sent, if it has acknowledged all that were sent to it; otherwise 0.
uint64_t tcp_bytes_received_at_rest(int descriptor);
/// Returns the number of connections in the queue of a listening socket; 0 if the kernel does not report it.
uint32_t tcp_accept_queue(int descriptor);

}  // namespace ph::io
