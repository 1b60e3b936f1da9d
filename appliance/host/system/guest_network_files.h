// The files of systemd-networkd for the network that a hypervisor describes. Pure functions. Cards that these files do
// not match keep DHCP (system_files.h), so that a wrong MAC address leaves the machine reachable.
#pragma once

#include <string>
#include <vector>

#include "core/settings/system.h"
#include "host/system/guest_network.h"
#include "host/system/system_files.h"

namespace ph::host {

/// Returns whether the network names a card only as "eth0", "eth1" and so on. The image gives cards other names.
bool needs_card_order(const GuestNetwork& network);

/// Returns the files; none if [system] has interfaces. Its name and time servers replace those of the hypervisor.
/// `cards` are the names of the machine's cards in the order of their bus addresses: "eth0" is the first one.
std::vector<SystemFile> guest_network_files(const GuestNetwork& network, const settings::System& system,
                                            const std::vector<std::string>& cards);

}  // namespace ph::host
