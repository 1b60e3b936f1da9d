// The tables that `fleet setup` and the invitations write, as TOML. A datacenter must grant what its gateways send and
// subscribe to, so the texts of both ends come from the same lists. Pure.
#pragma once

#include <string>
#include <vector>

namespace ph::fleet {

/// The upstream of a gateway that leads to the manager.
inline constexpr const char* kManagerUpstream = "datacenter";

/// The listener of the package, for programs on the same machine.
inline constexpr const char* kLocalListener = "[[listener]]\nname = \"local\"\nbind = \"localhost:1883\"\n";
/// agent.dir of an invitation.
inline constexpr const char* kInvitedSourceDir = "/var/spool/posthouse";

/// Returns true if the filters of receiver.peer.commands include all that command_subscriptions() asks for.
bool grants_commands(const std::vector<std::string>& filters);
/// Returns the tables [[upstream.subscribe]] of a gateway.
std::string command_subscriptions();
/// Returns the routes of a gateway for MQTT messages and for lines.
std::string gateway_routes();
/// Returns the access rules of a gateway, which bind the topics of these routes and of commands to a device's name.
std::string device_rules();

/// Returns the table [[receiver.peer]] for the gateways whose names match the mask.
std::string gateway_grant(const std::string& names, bool commands);
/// Returns the routes of a datacenter, to its files and its subscribers.
std::string datacenter_routes();
inline constexpr const char* kEnvelopes = "[[receiver.category]]\nmatch = [\"*\"]\nenvelope = true\n";

}  // namespace ph::fleet
