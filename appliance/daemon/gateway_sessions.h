// A command waits in the session of its gateway, which begins when the gateway first subscribes. A datacenter that
// takes over makes these sessions in advance, or the commands for a gateway that has not followed yet would reach
// nobody (core/fleet/docs/takeover.md). Event plane's loop.
#pragma once

#include <functional>

#include "node/assembly.h"

namespace ph {

/// Subscribes each enrolled gateway to the commands that it is granted. `done` runs when the broker has all sessions.
void open_gateway_sessions(const node::Assembly& assembly, std::function<void()> done);

}  // namespace ph
