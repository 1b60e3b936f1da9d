#include "host/system/network_model.h"

#include <algorithm>

namespace ph::host {
namespace {

security::Network checked_network(std::string_view text) {
  const auto network = security::parse_network(text);
  PH_ASSERT(network, "check_system() refuses invalid addresses");
  return *network;
}

NetworkDevice exact_device(const std::string& id) {
  NetworkDevice out{.id = id, .exact = true};
  (id.contains(':') ? out.mac : out.name) = id;
  return out;
}

std::map<std::string, std::string> bond_options(settings::BondMode mode) {
  switch (mode) {
    case settings::BondMode::lacp:
      return {{"Mode", "802.3ad"}, {"TransmitHashPolicy", "layer3+4"}};
    case settings::BondMode::balance_rr:
      return {{"Mode", "balance-rr"}};
    case settings::BondMode::balance_xor:
      return {{"Mode", "balance-xor"}, {"TransmitHashPolicy", "layer3+4"}};
    case settings::BondMode::active_backup:
      break;
  }
  return {{"Mode", "active-backup"}};
}

NetworkDevice configured_device(const settings::Interface& own) {
  NetworkDevice out = exact_device(own.id());
  out.mtu = own.mtu;
  out.dhcp4 = out.dhcp6 = out.advertised_addresses = own.dhcp.value_or(true);
  out.lease4.metric = out.lease6.metric = own.metric;
  for (const std::string& address : own.addresses) out.addresses.push_back(checked_network(address));
  out.advertisements = out.dhcp6 || std::ranges::any_of(out.addresses, [](const auto& a) { return !a.base.is_v4(); });
  const auto add_route = [&](const settings::StaticRoute& route) {
    out.routes.push_back(
        {checked_network(route.to), security::parse_address(route.via), route.metric ? route.metric : own.metric});
  };
  if (!own.gateway.empty()) add_route({.to = "0.0.0.0/0", .via = own.gateway});
  if (!own.gateway6.empty()) add_route({.to = "::/0", .via = own.gateway6});
  std::ranges::for_each(own.routes, add_route);
  if (own.vlan) {
    out.kind = NetworkDevice::Kind::vlan;
    out.vlan = *own.vlan;
    out.parent = own.parent;
  } else if (!own.bond.empty()) {
    out.kind = NetworkDevice::Kind::bond;
    out.members = own.bond;
    out.bond = bond_options(own.bond_mode);
  }
  return out;
}

}  // namespace

bool NetworkDevice::reaches(const security::Address& address) const {
  return std::ranges::any_of(addresses, [&](const security::Network& own) { return own.contains(address); });
}

std::vector<NetworkDevice> configured_devices(const settings::System& system) {
  std::vector<NetworkDevice> out;
  for (const settings::Interface& own : system.interfaces) {
    for (const std::string& member : own.bond) out.push_back(exact_device(member));
    out.push_back(configured_device(own));
  }
  return out;
}

}  // namespace ph::host
