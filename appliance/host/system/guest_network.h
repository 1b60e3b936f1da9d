// Reads the network that a hypervisor describes for this machine into the form of network_model.h. hypervisor.h finds
// and stores the file.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "host/system/network_model.h"

namespace ph::host {

enum class NetworkFormat : uint8_t {
  cloud_init,  // network-config, versions 1 and 2
  openstack,   // network_data.json
  interfaces,  // Debian's /etc/network/interfaces, which Proxmox writes to a volume config-2
};

struct GuestNetwork {
  std::vector<NetworkDevice> devices;
  std::vector<std::string> unsupported;  // "LINE:COLUMN: text" for each part of the file that is not used
};

/// Reads a text in UTF-8. An invalid value makes the whole file invalid, because half of a network can be unreachable;
/// so do devices of which none gets an address. The detail of an error begins with "LINE:COLUMN: ".
Result<GuestNetwork> read_guest_network(NetworkFormat format, std::string_view text);

}  // namespace ph::host
