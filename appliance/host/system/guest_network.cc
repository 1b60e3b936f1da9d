#include "host/system/guest_network.h"

#include <algorithm>
#include <set>

#include "host/system/network_reader.h"

namespace ph::host {
namespace {

using DeviceKind = NetworkDevice::Kind;

/// Checks the references between the devices.
void check_devices(const std::vector<NetworkDevice>& devices, NetworkReader& in) {
  std::set<std::string> ids, macs, members;
  for (const NetworkDevice& device : devices) {
    if (!ids.insert(device.id).second) in.invalid(device.place, "two devices have the name " + excerpt(device.id));
    if (device.kind == DeviceKind::card && !device.mac.empty() && !macs.insert(device.mac).second)
      in.invalid(device.place, "two cards have the MAC address " + device.mac);
    if (device.kind == DeviceKind::bond && device.members.empty()) in.invalid(device.place, "the bond has no members");
    for (const std::string& id : device.members) {
      const auto member = std::ranges::find(devices, id, &NetworkDevice::id);
      if (member == devices.end() || member->kind != DeviceKind::card)
        in.invalid(device.place, "the member " + excerpt(id) + " is no card of this file");
      else if (!members.insert(id).second)
        in.invalid(device.place, excerpt(id) + " is a member twice");
      else if (member->addressed())
        in.invalid(member->place, "a member of a bond cannot have addresses");
    }
    if (!device.primary.empty() && std::ranges::find(device.members, device.primary) == device.members.end())
      in.invalid(device.place, "the primary " + excerpt(device.primary) + " is no member of the bond");
  }
  for (const NetworkDevice& device : devices) {
    if (device.kind != DeviceKind::vlan) continue;
    const auto parent = std::ranges::find(devices, device.parent, &NetworkDevice::id);
    if (parent == devices.end() || parent->kind == DeviceKind::vlan || members.contains(device.parent))
      in.invalid(device.place, "the link " + excerpt(device.parent) + " is no bond and no card outside of a bond");
  }
  if (!devices.empty() && std::ranges::none_of(devices, &NetworkDevice::addressed))
    in.invalid(devices.front().place, "no device gets an address");
}

/// Gives the name servers and routes that belong to no device to the devices with addresses.
void distribute_shared(NetworkDraft& draft) {
  std::vector<NetworkDevice>& devices = draft.devices;
  // Proxmox writes only name servers if no card has an IP configuration. All cards then use DHCP.
  if (devices.empty() && (!draft.names.servers.empty() || !draft.names.search.empty() || !draft.routes.empty()))
    devices.push_back({.dhcp4 = true, .dhcp6 = true});
  for (NetworkDevice& device : devices) {
    if (!device.addressed()) continue;
    NameService& own = device.names;
    own.servers.insert(own.servers.end(), draft.names.servers.begin(), draft.names.servers.end());
    own.search.insert(own.search.end(), draft.names.search.begin(), draft.names.search.end());
  }
  for (const NetworkRoute& route : draft.routes) {
    auto device =
        std::ranges::find_if(devices, [&](const NetworkDevice& d) { return route.via && d.reaches(*route.via); });
    if (device == devices.end()) device = std::ranges::find_if(devices, &NetworkDevice::addressed);
    if (device != devices.end()) device->routes.push_back(route);
  }
}

}  // namespace

Result<GuestNetwork> read_guest_network(NetworkFormat format, std::string_view text) {
  NetworkReader in;
  NetworkDraft draft;
  if (format == NetworkFormat::interfaces) {
    draft = read_interfaces_file(text, in);
  } else {
    PH_ASSIGN(const YamlNode root, parse_yaml(text));
    if (root) draft = format == NetworkFormat::openstack ? read_network_data(root, in) : read_network_config(root, in);
  }
  if (draft.devices.size() > kGuestDevicesMax)
    in.invalid(draft.devices[kGuestDevicesMax].place, "more than " + std::to_string(kGuestDevicesMax) + " devices");
  if (draft.devices.empty() && !in.unused().empty()) in.invalid({}, "no device gets an address");
  if (in.fault().empty()) check_devices(draft.devices, in);
  if (!in.fault().empty()) {
    // An unsupported key is often the cause: a bridge with the only address, or a mistake in `addresses`.
    std::string detail = in.fault();
    if (!in.unused().empty()) detail += "; " + in.unused().front();
    return fail(kInvalidDocument, std::move(detail));
  }
  distribute_shared(draft);
  return GuestNetwork{std::move(draft.devices), in.unused()};
}

}  // namespace ph::host
