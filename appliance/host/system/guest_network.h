// The network that a hypervisor describes for this machine, in one form for all formats. hypervisor.h finds and stores
// the file, and guest_network_files.h makes files of systemd-networkd from this form.
//
// All texts in a GuestNetwork, except for ids, are checked words without blanks or control characters.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "core/security/address.h"
#include "host/system/yaml_tree.h"

namespace ph::host {

enum class NetworkFormat : uint8_t {
  cloud_init,  // network-config, versions 1 and 2
  openstack,   // network_data.json
  interfaces,  // Debian's /etc/network/interfaces, which Proxmox writes to a volume config-2
};

struct GuestRoute {
  security::Network to;
  std::optional<security::Address> via;  // none: the destination is on the link
  std::optional<uint32_t> metric;
};

/// The parts of a lease that the machine uses.
struct LeaseUse {
  bool dns = true;
  bool ntp = true;
  bool mtu = true;
  bool routes = true;
  bool domains = false;
  std::optional<uint32_t> metric;
};

struct NameService {
  std::vector<security::Address> servers;
  std::vector<std::string> search;
};

struct GuestDevice {
  enum class Kind : uint8_t { card, bond, vlan };
  Kind kind = Kind::card;
  std::string id;  // other devices of the file refer to it
  TextPlace place;
  // A card must match each of these three that is not empty; name and driver may have wildcards. A bond or VLAN gets
  // the name and the MAC address.
  std::string name;
  std::string mac;
  std::string driver;

  std::optional<uint32_t> mtu;
  bool dhcp4 = false;
  bool dhcp6 = false;
  LeaseUse lease4;
  LeaseUse lease6;
  std::optional<bool> advertisements;  // of IPv6 routers; default: addressed()
  std::vector<security::Network> addresses;
  std::vector<GuestRoute> routes;
  NameService names;

  uint32_t vlan = 0;
  std::string parent;                       // id of the device that carries the VLAN
  std::vector<std::string> members;         // ids of the cards of a bond
  std::string primary;                      // id of the preferred member
  std::map<std::string, std::string> bond;  // keys and values of networkd's section [Bond]

  bool addressed() const { return dhcp4 || dhcp6 || advertisements.value_or(false) || !addresses.empty(); }
  /// Returns whether the address is in one of the static networks.
  bool reaches(const security::Address& address) const;
};

struct GuestNetwork {
  std::vector<GuestDevice> devices;
  std::vector<std::string> unsupported;  // "LINE:COLUMN: text" for each part of the file that is not used
};

/// Reads a text in UTF-8. An invalid value makes the whole file invalid, because half of a network can be unreachable;
/// so do devices of which none gets an address. The detail of an error begins with "LINE:COLUMN: ".
Result<GuestNetwork> read_guest_network(NetworkFormat format, std::string_view text);

}  // namespace ph::host
