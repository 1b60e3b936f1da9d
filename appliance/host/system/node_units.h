// Stops and starts the services of the node, and keeps them stopped on a medium that `image install` has copied. Events
// that the node acknowledged there would be missing on the new disk, and two nodes would have one identity.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::host {

/// While one of these files exists, systemd does not start the node (10-moved.conf). The first is not copied, and ends
/// with a power cut.
inline constexpr std::string_view kMoving = "/run/posthouse-system/moving", kMoved = "/var/lib/posthouse-system/moved";

/// Returns the reason why the node must not run here, with the next step; empty if it may.
std::string moved_notice();

Result<> stop_node();
/// Restarts a running node. Returns when it is ready.
Result<> start_node();

/// Stops all services that change data or settings.
Result<> begin_move();
Result<> finish_move();
/// Undoes both, and starts the services.
Result<> cancel_move();

}  // namespace ph::host
