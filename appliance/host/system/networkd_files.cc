#include "host/system/networkd_files.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

namespace ph::host {
namespace {

const char* yes_or_no(bool value) {
  return value ? "yes" : "no";
}

std::string match_section(const NetworkDevice& device, bool member) {
  if (device.exact && !device.name.empty()) return "[Match]\nName=" + device.name + "\n";
  if (device.exact)
    return "[Match]\n" + (device.mac.empty() ? "Type=ether" : "PermanentMACAddress=" + device.mac) + "\n";
  if (device.kind != NetworkDevice::Kind::card)
    return fmt::format("[Match]\nName={}\nKind={}\n", device.name,
                       device.kind == NetworkDevice::Kind::bond ? "bond" : "vlan");
  // Bonds and VLANs copy the MAC address of their cards.
  std::string out = "[Match]\nType=ether\nKind=!bond vlan bridge\n";
  if (!device.name.empty()) out += "Name=" + device.name + "\n";
  // A bond overwrites the MAC address of its members. Other cards may lack a permanent one.
  if (!device.mac.empty()) out += (member ? "PermanentMACAddress=" : "MACAddress=") + device.mac + "\n";
  if (!device.driver.empty()) out += "Driver=" + device.driver + "\n";
  return out;
}

std::string name_service_lines(const NameService& names, const settings::System& system) {
  std::string out;
  std::set<std::string> seen;
  const auto add = [&](const std::string& line) { out += seen.insert(line).second ? line : ""; };
  if (system.dns.empty())
    for (const security::Address& server : names.servers) add("DNS=" + server.to_string() + "\n");
  for (const std::string& domain : names.search) add("Domains=" + domain + "\n");
  return out;
}

std::string route_section(const NetworkRoute& route, const NetworkDevice& device) {
  std::string out = "\n[Route]\nDestination=" + security::to_string(route.to) + "\n";
  if (route.via) {
    out += "Gateway=" + route.via->to_string() + "\n";
    // Hosting providers assign an address with /32 and a gateway outside of it.
    if (!device.reaches(*route.via)) out += "GatewayOnLink=yes\n";
  } else if (route.to.base.is_v4()) {
    out += "Scope=link\n";
  }
  return route.metric ? out + fmt::format("Metric={}\n", *route.metric) : out;
}

std::string lease_sections(const NetworkDevice& device, bool advertisements, const settings::System& system) {
  const auto shared = [&system](const LeaseUse& use) {
    return fmt::format("UseHostname=no\nUseDNS={}\nUseNTP={}\nUseDomains={}\n",
                       yes_or_no(use.dns && system.dns.empty()), yes_or_no(use.ntp && system.ntp.empty()),
                       yes_or_no(use.domains));
  };
  std::string out;
  if (device.dhcp4) {
    const LeaseUse& use = device.lease4;
    out += fmt::format("\n[DHCPv4]\n{}UseMTU={}\nUseRoutes={}\n", shared(use), yes_or_no(use.mtu && !device.mtu),
                       yes_or_no(use.routes));
    if (use.metric) out += fmt::format("RouteMetric={}\n", *use.metric);
  }
  const LeaseUse& use = device.lease6;
  // An advertisement can start DHCPv6.
  if (device.dhcp6 || (advertisements && device.advertised_addresses)) out += "\n[DHCPv6]\n" + shared(use);
  if (advertisements) {
    const bool gateway = std::ranges::any_of(device.routes, [](const NetworkRoute& r) { return r.to.prefix == 0; });
    out += fmt::format("\n[IPv6AcceptRA]\nUseDNS={}\nUseGateway={}\nUseMTU={}\n",
                       yes_or_no(use.dns && system.dns.empty()), yes_or_no(use.routes && !gateway), yes_or_no(use.mtu));
    if (!device.advertised_addresses) out += "UseAutonomousPrefix=no\nDHCPv6Client=no\n";
    if (use.metric) out += fmt::format("RouteMetric={}\n", *use.metric);
  }
  return out;
}

}  // namespace

std::string network_text(const NetworkDevice& device, const std::vector<NetworkDevice>& all,
                         const settings::System& system) {
  const auto bond = std::ranges::find_if(all, [&](const NetworkDevice& other) {
    return std::ranges::find(other.members, device.id) != other.members.end();
  });
  const bool member = bond != all.end();
  std::string out = match_section(device, member);
  if (device.mtu) out += fmt::format("\n[Link]\nMTUBytes={}\n", *device.mtu);
  out += "\n[Network]\n";
  if (member) return out + "Bond=" + bond->name + "\n" + (bond->primary == device.id ? "PrimarySlave=yes\n" : "");
  const bool advertisements = device.advertisements.value_or(device.addressed());
  const char* dhcp = device.dhcp4 == device.dhcp6 ? yes_or_no(device.dhcp4) : device.dhcp4 ? "ipv4" : "ipv6";
  out += fmt::format("LinkLocalAddressing=ipv6\nDHCP={}\nIPv6AcceptRA={}\n", dhcp, yes_or_no(advertisements));
  for (const security::Network& address : device.addresses) out += "Address=" + security::to_string(address) + "\n";
  out += name_service_lines(device.names, system);
  for (const NetworkDevice& other : all)
    if (other.kind == NetworkDevice::Kind::vlan && other.parent == device.id) out += "VLAN=" + other.name + "\n";
  for (const NetworkRoute& route : device.routes) out += route_section(route, device);
  return out + lease_sections(device, advertisements, system);
}

std::string netdev_text(const NetworkDevice& device) {
  std::string out = fmt::format("[NetDev]\nName={}\n", device.name);
  if (!device.mac.empty()) out += "MACAddress=" + device.mac + "\n";
  if (device.kind == NetworkDevice::Kind::vlan) return out + fmt::format("Kind=vlan\n\n[VLAN]\nId={}\n", device.vlan);
  auto options = device.bond;
  options.emplace("MIIMonitorSec", "100ms");  // without a monitor, a bond never leaves a failed member
  out += "Kind=bond\n\n[Bond]\n";
  for (const auto& [key, value] : options) out += fmt::format("{}={}\n", key, value);
  return out;
}

}  // namespace ph::host
