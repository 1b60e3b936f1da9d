// The texts of systemd-networkd for a device of network_model.h. Pure functions; system_files.h names the files.
#pragma once

#include <string>
#include <vector>

#include "core/settings/system.h"
#include "host/system/network_model.h"

namespace ph::host {

/// Returns the .network file. `all` has the device's bond and VLANs. The name and time servers of `system` replace
/// those of the device and of its leases; the host name never comes from a lease.
std::string network_text(const NetworkDevice& device, const std::vector<NetworkDevice>& all,
                         const settings::System& system);

/// Returns the .netdev file of a bond or VLAN.
std::string netdev_text(const NetworkDevice& device);

}  // namespace ph::host
