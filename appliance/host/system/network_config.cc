// Reads `network-config` of cloud-init. Version 1 is a list of entries with a type; version 2 is a subset of Netplan.
// Both may lie below a key `network`.
#include <algorithm>

#include "host/system/network_reader.h"

namespace ph::host {
namespace {

void read_v1_route(const YamlNode& route, std::vector<NetworkRoute>& to, NetworkReader& in) {
  in.only_keys(route, {"type", "destination", "network", "netmask", "prefix", "gateway", "metric"});
  in.add_route(to, route["network"] ? route["network"] : in.required(route, "destination"),
               route["prefix"] ? route["prefix"] : route["netmask"], route["gateway"], route["metric"]);
}

void read_v1_subnet(const YamlNode& subnet, NetworkDevice& device, NetworkReader& in) {
  in.only_keys(subnet, {"type", "control", "address", "netmask", "prefix", "gateway", "metric", "dns_nameservers",
                        "dns_search", "routes", "ipv4", "ipv6"});
  if (subnet["control"].text == "manual") in.unsupported(subnet["control"].place, "unsupported control `manual`");
  const std::string type = in.text(in.required(subnet, "type"));
  if (type == "static" || type == "static6") {
    in.add_address(device, in.required(subnet, "address"), subnet["prefix"] ? subnet["prefix"] : subnet["netmask"]);
  } else if (type == "dhcp" || type == "dhcp4") {
    device.dhcp4 = true;
    device.lease4.metric = in.number(subnet["metric"]);
  } else if (type == "dhcp6" || type == "ipv6_dhcpv6-stateful") {
    device.dhcp6 = true;
    device.lease6.metric = in.number(subnet["metric"]);
  } else if (type == "ipv6_slaac" || type == "ipv6_dhcpv6-stateless") {
    device.advertisements = true;
    device.lease6.metric = in.number(subnet["metric"]);
  } else if (type != "manual") {
    in.unsupported(subnet["type"].place, "unsupported type " + excerpt(type));
    return;
  }
  in.add_gateway(device, subnet["gateway"], subnet["metric"]);
  in.add_names(device.names, subnet["dns_nameservers"], subnet["dns_search"]);
  for (const YamlNode& route : in.items(subnet["routes"])) read_v1_route(route, device.routes, in);
}

NetworkDevice read_v1_device(const YamlNode& entry, std::string_view type, NetworkReader& in) {
  const NetworkReader::Words common = {"type", "id", "name", "mac_address", "mtu", "subnets", "accept-ra"};
  const YamlNode& name = in.required(entry, "name");
  NetworkDevice out{.id = in.text(name), .place = entry.place, .mac = in.mac(entry["mac_address"])};
  if (type == "physical") {
    in.only_keys(entry, common);
    // Beside a MAC address, the name is the one that cloud-init would give to the card.
    if (out.mac.empty()) out.name = in.pattern(name);
  } else if (type == "bond") {
    in.only_keys(entry, common, {"bond_interfaces", "params"});
    out.kind = NetworkDevice::Kind::bond;
    out.name = in.device_name(name);
    for (const YamlNode& member : in.items(entry["bond_interfaces"])) out.members.push_back(in.text(member));
    for (const YamlNode& option : in.entries(entry["params"])) in.set_bond_option(out, option);
  } else {
    in.only_keys(entry, common, {"vlan_link", "vlan_id"});
    out.kind = NetworkDevice::Kind::vlan;
    out.name = in.device_name(name);
    out.parent = in.text(in.required(entry, "vlan_link"));
    out.vlan = in.number(in.required(entry, "vlan_id"), 0, 4094).value_or(0);
  }
  out.mtu = in.mtu(entry["mtu"]);
  for (const YamlNode& subnet : in.items(entry["subnets"])) read_v1_subnet(subnet, out, in);
  if (entry["accept-ra"]) out.advertisements = in.flag(entry["accept-ra"]);
  return out;
}

NetworkDraft read_version_1(const YamlNode& root, NetworkReader& in) {
  NetworkDraft out;
  in.only_keys(root, {"version", "config"});
  std::vector<const YamlNode*> name_servers;  // they may precede their devices
  for (const YamlNode& entry : in.items(root["config"])) {
    const std::string type = in.text(in.required(entry, "type"));
    if (type == "physical" || type == "bond" || type == "vlan")
      out.devices.push_back(read_v1_device(entry, type, in));
    else if (type == "nameserver")
      name_servers.push_back(&entry);
    else if (type == "route")
      read_v1_route(entry, out.routes, in);
    else if (type != "loopback")
      in.unsupported(entry["type"].place, "unsupported type " + excerpt(type));
  }
  for (const YamlNode* entry : name_servers) {
    in.only_keys(*entry, {"type", "address", "search", "interface"});
    const YamlNode& only = (*entry)["interface"];
    const auto device = std::ranges::find(out.devices, in.text(only), &NetworkDevice::id);
    if (only && device == out.devices.end())
      in.invalid(only.place, excerpt(only.text) + " is no device of this file");
    else
      in.add_names(only ? device->names : out.names, (*entry)["address"], (*entry)["search"]);
  }
  return out;
}

LeaseUse read_v2_overrides(const YamlNode& node, NetworkReader& in) {
  in.only_keys(node, {"use-dns", "use-ntp", "use-mtu", "use-routes", "use-domains", "route-metric"});
  LeaseUse out{.dns = in.flag(node["use-dns"]).value_or(true),
               .ntp = in.flag(node["use-ntp"]).value_or(true),
               .mtu = in.flag(node["use-mtu"]).value_or(true),
               .routes = in.flag(node["use-routes"]).value_or(true),
               .metric = in.number(node["route-metric"])};
  if (const YamlNode& domains = node["use-domains"]; domains.text == "route")
    in.unsupported(domains.place, "unsupported value `route`");
  else
    out.domains = in.flag(domains).value_or(false);
  return out;
}

void read_v2_addressing(const YamlNode& node, NetworkDevice& out, NetworkReader& in) {
  out.mtu = in.mtu(node["mtu"]);
  out.dhcp4 = in.flag(node["dhcp4"]).value_or(false);
  out.dhcp6 = in.flag(node["dhcp6"]).value_or(false);
  out.lease4 = read_v2_overrides(node["dhcp4-overrides"], in);
  out.lease6 = read_v2_overrides(node["dhcp6-overrides"], in);
  out.advertisements = in.flag(node["accept-ra"]);
  for (const YamlNode& address : in.items(node["addresses"])) {
    if (address.kind != YamlNode::Kind::map) {
      in.add_address(out, address);
      continue;
    }
    for (const YamlNode& options : address.children) {  // "192.0.2.10/24: {label: ...}"
      in.add_address(out, {.kind = YamlNode::Kind::scalar, .text = options.key, .place = options.place});
      in.only_keys(options, {});
    }
  }
  in.add_gateway(out, node["gateway4"]);
  in.add_gateway(out, node["gateway6"]);
  in.only_keys(node["nameservers"], {"addresses", "search"});
  in.add_names(out.names, node["nameservers"]["addresses"], node["nameservers"]["search"]);
  for (const YamlNode& route : in.items(node["routes"])) {
    // Without its `table` or `type`, a route would divert other packets. `on-link` and `scope` follow from the gateway.
    if (in.only_keys(route, {"to", "via", "metric", "on-link", "scope"}))
      in.add_route(out.routes, in.required(route, "to"), {}, route["via"], route["metric"]);
    else
      in.unsupported(route.place, "this route is not used");
  }
}

NetworkDevice read_v2_device(const YamlNode& node, NetworkDevice::Kind kind, NetworkReader& in) {
  // The appliance has one renderer, and its start waits for no device, so `renderer` and `optional` change nothing.
  const NetworkReader::Words common = {"dhcp4",     "dhcp6",    "dhcp4-overrides", "dhcp6-overrides", "accept-ra",
                                       "addresses", "gateway4", "gateway6",        "nameservers",     "routes",
                                       "mtu",       "renderer", "optional"};
  const YamlNode id{.kind = YamlNode::Kind::scalar, .text = node.key, .place = node.place};
  NetworkDevice out{.kind = kind, .id = node.key, .place = node.place};
  if (kind == NetworkDevice::Kind::card) {
    in.only_keys(node, common, {"match", "set-name"});
    const YamlNode& match = node["match"];
    if (!in.only_keys(match, {"name", "macaddress", "driver"})) in.invalid(match.place, "`match` cannot select a card");
    out.name = in.pattern(match ? match["name"] : id);
    out.mac = in.mac(match["macaddress"]);
    out.driver = in.pattern(match["driver"]);
  } else {
    out.name = in.device_name(id);
    out.mac = in.mac(node["macaddress"]);
  }
  if (kind == NetworkDevice::Kind::bond) {
    in.only_keys(node, common, {"macaddress", "interfaces", "parameters"});
    for (const YamlNode& member : in.items(node["interfaces"])) out.members.push_back(in.text(member));
    for (const YamlNode& option : in.entries(node["parameters"])) in.set_bond_option(out, option);
  } else if (kind == NetworkDevice::Kind::vlan) {
    in.only_keys(node, common, {"macaddress", "id", "link"});
    out.parent = in.text(in.required(node, "link"));
    out.vlan = in.number(in.required(node, "id"), 0, 4094).value_or(0);
  }
  read_v2_addressing(node, out, in);
  return out;
}

NetworkDraft read_version_2(const YamlNode& root, NetworkReader& in) {
  NetworkDraft out;
  in.only_keys(root, {"version", "renderer", "ethernets", "bonds", "vlans"});
  for (const auto& [key, kind] :
       {std::pair("ethernets", NetworkDevice::Kind::card), std::pair("bonds", NetworkDevice::Kind::bond),
        std::pair("vlans", NetworkDevice::Kind::vlan)})
    for (const YamlNode& node : in.entries(root[key]))
      if (node.key != "renderer") out.devices.push_back(read_v2_device(node, kind, in));
  return out;
}

}  // namespace

NetworkDraft read_network_config(const YamlNode& root, NetworkReader& in) {
  if (root["network"]) in.only_keys(root, {"network"});
  const YamlNode& network = root["network"] ? root["network"] : root;
  if (network["config"].text == "disabled") return {};
  const YamlNode& version = in.required(network, "version");
  if (version.text == "1") return read_version_1(network, in);
  if (version.text == "2") return read_version_2(network, in);
  in.invalid(version.place, "the version must be 1 or 2");
  return {};
}

}  // namespace ph::host
