#include "host/system/guest_network_files.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <set>

namespace ph::host {
namespace {

constexpr std::string_view kFromHypervisor =
    "# Written by posthouse from the settings of the hypervisor; changes are overwritten.\n";

const char* yes_or_no(bool value) {
  return value ? "yes" : "no";
}

/// Returns N for a card that has only the name "ethN".
std::optional<size_t> card_number(const GuestDevice& device) {
  if (device.kind != GuestDevice::Kind::card || !device.mac.empty() || !device.name.starts_with("eth")) return {};
  size_t number = 0;
  const char* end = device.name.data() + device.name.size();
  const auto parsed = std::from_chars(device.name.data() + 3, end, number);
  return parsed.ec == std::errc() && parsed.ptr == end ? std::optional(number) : std::nullopt;
}

std::string match_section(const GuestDevice& device, bool member, const std::vector<std::string>& cards) {
  if (device.kind != GuestDevice::Kind::card)
    return fmt::format("[Match]\nName={}\nKind={}\n", device.name,
                       device.kind == GuestDevice::Kind::bond ? "bond" : "vlan");
  // Bonds and VLANs copy the MAC address of their cards.
  std::string out = "[Match]\nType=ether\nKind=!bond vlan bridge\n";
  std::string name = device.name;
  if (const auto n = card_number(device); n && *n < cards.size() && std::ranges::find(cards, name) == cards.end())
    name = cards[*n];
  if (!name.empty()) out += "Name=" + name + "\n";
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

std::string route_section(const GuestRoute& route, const GuestDevice& device) {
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

std::string lease_sections(const GuestDevice& device, bool advertisements, const settings::System& system) {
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
  if (device.dhcp6 || advertisements) out += "\n[DHCPv6]\n" + shared(use);  // an advertisement can start DHCPv6
  if (advertisements) {
    const bool gateway = std::ranges::any_of(device.routes, [](const GuestRoute& r) { return r.to.prefix == 0; });
    out += fmt::format("\n[IPv6AcceptRA]\nUseDNS={}\nUseGateway={}\nUseMTU={}\n",
                       yes_or_no(use.dns && system.dns.empty()), yes_or_no(use.routes && !gateway), yes_or_no(use.mtu));
    if (use.metric) out += fmt::format("RouteMetric={}\n", *use.metric);
  }
  return out;
}

std::string guest_device_network(const GuestDevice& device, const GuestNetwork& network, const settings::System& system,
                                 const std::vector<std::string>& cards) {
  const auto bond = std::ranges::find_if(network.devices, [&](const GuestDevice& other) {
    return std::ranges::find(other.members, device.id) != other.members.end();
  });
  const bool member = bond != network.devices.end();
  std::string out = std::string(kFromHypervisor) + match_section(device, member, cards);
  if (device.mtu) out += fmt::format("\n[Link]\nMTUBytes={}\n", *device.mtu);
  out += "\n[Network]\n";
  if (member) return out + "Bond=" + bond->name + "\n" + (bond->primary == device.id ? "PrimarySlave=yes\n" : "");
  const bool advertisements = device.advertisements.value_or(device.addressed());
  const char* dhcp = device.dhcp4 == device.dhcp6 ? yes_or_no(device.dhcp4) : device.dhcp4 ? "ipv4" : "ipv6";
  out += fmt::format("LinkLocalAddressing=ipv6\nDHCP={}\nIPv6AcceptRA={}\n", dhcp, yes_or_no(advertisements));
  for (const security::Network& address : device.addresses) out += "Address=" + security::to_string(address) + "\n";
  out += name_service_lines(device.names, system);
  for (const GuestDevice& other : network.devices)
    if (other.kind == GuestDevice::Kind::vlan && other.parent == device.id) out += "VLAN=" + other.name + "\n";
  for (const GuestRoute& route : device.routes) out += route_section(route, device);
  return out + lease_sections(device, advertisements, system);
}

std::string guest_netdev(const GuestDevice& device) {
  std::string out = fmt::format("{}[NetDev]\nName={}\n", kFromHypervisor, device.name);
  if (!device.mac.empty()) out += "MACAddress=" + device.mac + "\n";
  if (device.kind == GuestDevice::Kind::vlan) return out + fmt::format("Kind=vlan\n\n[VLAN]\nId={}\n", device.vlan);
  auto options = device.bond;
  options.emplace("MIIMonitorSec", "100ms");  // without a monitor, a bond never leaves a failed member
  out += "Kind=bond\n\n[Bond]\n";
  for (const auto& [key, value] : options) out += fmt::format("{}={}\n", key, value);
  return out;
}

}  // namespace

bool needs_card_order(const GuestNetwork& network) {
  return std::ranges::any_of(network.devices, [](const GuestDevice& d) { return card_number(d).has_value(); });
}

std::vector<SystemFile> guest_network_files(const GuestNetwork& network, const settings::System& system,
                                            const std::vector<std::string>& cards) {
  std::vector<SystemFile> out;
  if (!system.interfaces.empty()) return out;
  for (size_t i = 0; i < network.devices.size(); ++i) {
    const GuestDevice& device = network.devices[i];
    const std::string path = fmt::format("{}/30-posthouse-hypervisor-{:02}", kNetworkDirectory, i);
    if (device.kind != GuestDevice::Kind::card) out.push_back({path + ".netdev", guest_netdev(device)});
    out.push_back({path + ".network", guest_device_network(device, network, system, cards)});
  }
  return out;
}

}  // namespace ph::host
