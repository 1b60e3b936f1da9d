// The UDP sockets of one loop for an address (listen_address.h). Internal to this room.
#pragma once

#include <memory>

#include "io/loop_state.h"
#include "port/network.h"

namespace ph::io {

/// Size that the socket requests for the kernel's queue. net.core.rmem_max limits it.
inline constexpr int kDatagramQueueBytes = 8 * 1024 * 1024;

Result<std::unique_ptr<port::DatagramSocket>> receive_datagrams_at(LoopState& loop, const port::Endpoint& at,
                                                                   port::DatagramFn receive);

}  // namespace ph::io
