// The network of a machine, in one form for [[system.interface]] and for the formats of hypervisors (guest_network.h).
// networkd_files.h makes the files of systemd-networkd from it, and uplink_choice.h the list of uplinks.
//
// All texts of a device, except for ids, are checked words without blanks or control characters.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "core/security/address.h"
#include "core/settings/system.h"
#include "host/system/yaml_tree.h"

namespace ph::host {

struct NetworkRoute {
  security::Network to;
  std::optional<security::Address> via;  // none: the destination is on the link
  std::optional<uint32_t> metric;

  bool is_default() const { return to.prefix == (to.base.is_v4() ? 96 : 0); }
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

struct NetworkDevice {
  enum class Kind : uint8_t { card, bond, vlan };
  Kind kind = Kind::card;
  std::string id;  // other devices of the file refer to it
  TextPlace place;
  // A card must match each of these three that is not empty; name and driver may have wildcards. A bond or VLAN gets
  // the name and the MAC address.
  std::string name;
  std::string mac;
  std::string driver;
  bool exact = false;  // only the name or the permanent MAC address selects; without both, all Ethernet devices

  std::optional<uint32_t> mtu;
  bool dhcp4 = false;
  bool dhcp6 = false;
  LeaseUse lease4;
  LeaseUse lease6;
  std::optional<bool> advertisements;  // of IPv6 routers; default: addressed()
  bool advertised_addresses = true;    // false: advertisements provide only routes and name servers
  std::vector<security::Network> addresses;
  std::vector<NetworkRoute> routes;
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

/// Returns the devices of a checked [system], with a card for each member of a bond.
std::vector<NetworkDevice> configured_devices(const settings::System& system);

}  // namespace ph::host
