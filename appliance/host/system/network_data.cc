// Reads `network_data.json` of OpenStack: `links` are devices, each of the `networks` gives an address to one link, and
// `services` are name servers. The id of a link is a name on the host, so bonds and VLANs get names of their own.
#include <algorithm>

#include "host/system/network_reader.h"

namespace ph::host {
namespace {

void read_services(const YamlNode& services, NameService& to, NetworkReader& in) {
  for (const YamlNode& service : in.items(services)) {
    const YamlNode& type = in.required(service, "type");
    if (type.text != "dns") {
      in.unsupported(type.place, "unsupported type " + excerpt(type.text));
      continue;
    }
    in.only_keys(service, {"type", "address"});
    in.add_names(to, in.required(service, "address"), {});
  }
}

NetworkDevice read_link(const YamlNode& link, const std::vector<NetworkDevice>& earlier, NetworkReader& in) {
  const NetworkReader::Words common = {"id", "type", "name", "vif_id", "mtu", "ethernet_mac_address"};
  NetworkDevice out{.id = in.text(in.required(link, "id")), .place = link.place, .mtu = in.mtu(link["mtu"])};
  const std::string type = in.text(link["type"]);
  if (type == "bond") {
    out.kind = NetworkDevice::Kind::bond;
    out.name = "bond" + std::to_string(std::ranges::count(earlier, out.kind, &NetworkDevice::kind));
    out.mac = in.mac(link["ethernet_mac_address"]);
    for (const YamlNode& member : in.items(link["bond_links"])) out.members.push_back(in.text(member));
    for (const YamlNode& value : in.entries(link))
      if (value.key != "bond_links" && std::ranges::find(common, value.key) == common.end())
        in.set_bond_option(out, value);
  } else if (type == "vlan") {
    in.only_keys(link, common, {"vlan_link", "vlan_id", "vlan_mac_address"});
    out.kind = NetworkDevice::Kind::vlan;
    out.vlan = in.number(in.required(link, "vlan_id"), 0, 4094).value_or(0);
    out.parent = in.text(in.required(link, "vlan_link"));
    out.mac = in.mac(link["vlan_mac_address"]);
    out.name = "vlan" + std::to_string(out.vlan);
    if (std::ranges::find(earlier, out.name, &NetworkDevice::name) != earlier.end())
      out.name += "-" + std::to_string(earlier.size());
  } else {  // the other types name the switch of the host: "ovs", "bridge", "phy"
    in.only_keys(link, common);
    out.mac = in.mac(in.required(link, "ethernet_mac_address"));
  }
  return out;
}

void read_link_network(const YamlNode& network, NetworkDevice& device, NetworkReader& in) {
  in.only_keys(network, {"id", "type", "link", "network_id", "ip_address", "netmask", "gateway", "routes", "services",
                         "dns_nameservers", "dns_search"});
  const std::string type = in.text(in.required(network, "type"));
  if (type == "ipv4" || type == "ipv6") {
    in.add_address(device, in.required(network, "ip_address"), network["netmask"]);
    if (type == "ipv6" && !device.advertisements) device.advertisements = false;
  } else if (type == "ipv4_dhcp") {
    device.dhcp4 = true;
  } else if (type == "ipv6_dhcp" || type == "ipv6_dhcpv6-stateful") {
    device.dhcp6 = true;
    device.advertisements = true;
  } else if (type == "ipv6_slaac" || type == "ipv6_dhcpv6-stateless") {
    device.advertisements = true;
  } else {
    in.unsupported(network["type"].place, "unsupported type " + excerpt(type));
    return;
  }
  in.add_gateway(device, network["gateway"]);
  for (const YamlNode& route : in.items(network["routes"])) {
    in.only_keys(route, {"network", "netmask", "gateway", "metric", "services"});
    in.add_route(device.routes, in.required(route, "network"), route["netmask"], route["gateway"], route["metric"]);
    read_services(route["services"], device.names, in);
  }
  read_services(network["services"], device.names, in);
  in.add_names(device.names, network["dns_nameservers"], network["dns_search"]);
}

}  // namespace

NetworkDraft read_network_data(const YamlNode& root, NetworkReader& in) {
  NetworkDraft out;
  in.only_keys(root, {"links", "networks", "services"});
  for (const YamlNode& link : in.items(root["links"])) out.devices.push_back(read_link(link, out.devices, in));
  for (const YamlNode& network : in.items(root["networks"])) {
    const YamlNode& link = in.required(network, "link");
    const auto device = std::ranges::find(out.devices, in.text(link), &NetworkDevice::id);
    if (device == out.devices.end())
      in.invalid(link.place, excerpt(link.text) + " is no link of this file");
    else
      read_link_network(network, *device, in);
  }
  read_services(root["services"], out.names, in);
  return out;
}

}  // namespace ph::host
