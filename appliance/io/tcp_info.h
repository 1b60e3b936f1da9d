// Values of a TCP socket that the kernel reports with TCP_INFO, and the size of its segments.
#pragma once

#include <cstdint>

#include "port/network.h"

namespace ph::io {

/// Returns the number of bytes that the peer has sent, if it has acknowledged all that were sent to it; otherwise 0.
uint64_t tcp_bytes_received_at_rest(int descriptor);
/// Returns zero for the values that the kernel does not report.
port::Transmission tcp_transmission(int descriptor);
/// Returns the time since the peer's last data, if this end has sent data after it; otherwise zero.
Duration tcp_silence(int descriptor);
/// Limits the segments of both directions; call it before connect(). 0: no limit.
void limit_tcp_segments(int descriptor, uint16_t bytes);
/// Returns the number of connections in the queue of a listening socket; 0 if the kernel does not report it.
uint32_t tcp_accept_queue(int descriptor);

}  // namespace ph::io
