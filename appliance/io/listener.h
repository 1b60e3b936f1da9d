// IoListener: the listening sockets of one loop for a TCP address (listen_address.h) or a Unix path.
// Accepts at most kAcceptsPerTurn sockets at a time; refuses above connections_max (accepted and closed at once, so
// that the client learns it now, counted); pauses when the process has no descriptors left but its reserve. Limits of
// one peer: peer_budget.h. Internal to this room.
#pragma once

#include <memory>

#include "io/loop_state.h"
#include "port/network.h"

namespace ph::io {

inline constexpr int kAcceptsPerTurn = 32;

Result<std::unique_ptr<port::Listener>> listen_at(LoopState& loop, const port::Endpoint& at,
                                                  port::ListenOptions options, port::AcceptFn accept);

}  // namespace ph::io
