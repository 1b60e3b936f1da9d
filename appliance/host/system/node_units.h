// Stops and starts the services of the node, also for `image install` (host/inventory/docs/README.md).
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::host {

/// While this file exists, systemd does not start the node (10-moved.conf): events that it acknowledged would be
/// missing on the new disk. A restart of the machine ends that, because the firmware may start only the old medium.
inline constexpr std::string_view kMoving = "/run/posthouse-system/moving";
/// Exists only on a medium that was copied. It has the hardware_line() of the machine, then its MAC addresses.
inline constexpr std::string_view kMoved = "/var/lib/posthouse-system/moved";
/// Empty files in node.data_dir, which the next start of the node obeys and removes (daemon/copied_data.h).
inline constexpr const char* kCopiedMark = "/copied";
inline constexpr const char* kNewNodeMark = "/new-node-id";

/// Returns node.data_dir of the appliance below `root`.
std::string configured_data_dir(const std::string& root = "");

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

/// Returns true if this medium was copied on one machine, and has started on another one.
bool moved_on_other_hardware();
/// Makes the node of such a medium a new one with the same settings, because the copy has kept the node id.
Result<> become_new_node();

}  // namespace ph::host
