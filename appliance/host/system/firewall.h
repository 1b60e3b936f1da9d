// The firewall of the appliance: an nftables ruleset made from the configured listeners. Everything else that comes in
// is dropped.
//
// Open: SSH, ICMP, replies of DHCP, and the TCP port of each listener that is not on loopback. A listener with an IP
// address is open for that address alone. Connections to listeners are not tracked: their rules do not depend on a
// connection's state, and a full tracking table would refuse further clients.
//
// The ports of a cluster are open for the addresses of its members. The port for metadata is also open for seeds and
// former members, and for all addresses while an invitation exists. nft cannot filter by host name, so a node with a
// name instead of an address opens its ports for all addresses.
//
// nft replaces a table in one transaction, so a ruleset that does not load changes nothing. If there is no previous one
// (at boot), the closed table is loaded, which admits SSH only. Its name differs from that of the complete one, so that
// the health gate of an update recognises it.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"
#include "core/members/records.h"
#include "core/settings/settings.h"

namespace ph::host {

inline constexpr std::string_view kFirewallTable = "posthouse";
inline constexpr std::string_view kClosedTable = "posthouse_closed";

/// Returns the commands for nft -f. Pure.
std::string firewall_ruleset(const settings::Settings& settings, const members::Record& membership = {});
std::string closed_ruleset();

/// Loads the ruleset. On failure a previous one stays in use, or else the closed one is loaded. `closed` of the error
/// is false only if the machine has no firewall at all: then no network may be configured.
struct FirewallFailure {
  Error error;
  bool closed = false;
};
std::expected<void, FirewallFailure> load_firewall(const std::string& ruleset);

}  // namespace ph::host
