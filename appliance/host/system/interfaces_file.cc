// Reads the part of Debian's /etc/network/interfaces that hypervisors write: stanzas `iface NAME FAMILY METHOD`, each
// followed by one option per line. Proxmox puts the name servers of the machine into the stanza of `lo`.
#include <algorithm>

#include "host/system/network_reader.h"

namespace ph::host {
namespace {

struct Stanza {
  YamlNode name;
  bool v6 = false;
  std::string method;
  YamlNode options;  // a mapping; '_' in its keys has become '-'
};

std::vector<Stanza> stanzas_in(std::string_view text, NetworkReader& in) {
  std::vector<Stanza> out;
  for (size_t at = 0, number = 1; at < text.size(); ++number) {
    const std::string_view line = text.substr(at, text.find('\n', at) - at);
    at += line.size() + 1;
    const std::vector<std::string_view> words = words_in(line);
    if (words.empty() || words[0].starts_with('#') || words[0] == "auto" || words[0].starts_with("allow-")) continue;
    YamlNode value{.kind = YamlNode::Kind::scalar,
                   .key = std::string(words[0]),
                   .place = {number, static_cast<size_t>(words[0].data() - line.data()) + 1}};
    if (words[0] == "iface") {
      if (words.size() != 4 || (words[2] != "inet" && words[2] != "inet6")) {
        in.invalid(value.place, "expected `iface NAME inet METHOD` or `iface NAME inet6 METHOD`");
        break;
      }
      value.text = words[1].substr(0, words[1].find(':'));  // "eth0:1" is a further address of eth0
      out.push_back(
          {value, words[2] == "inet6", std::string(words[3]), {.kind = YamlNode::Kind::map, .place = value.place}});
    } else if (out.empty()) {
      in.unsupported_key(value);
    } else {
      std::ranges::replace(value.key, '_', '-');
      const size_t first = words.size() > 2 && words[0] == "hwaddress" ? 2 : 1;  // "hwaddress ether ADDRESS"
      for (size_t i = first; i < words.size(); ++i) value.text.append(i > first ? " " : "").append(words[i]);
      out.back().options.children.push_back(std::move(value));
    }
  }
  return out;
}

void read_stanza_names(const Stanza& stanza, NameService& to, NetworkReader& in) {
  for (const YamlNode& option : stanza.options.children) {
    if (option.key == "dns-nameservers") in.add_names(to, option, {});
    if (option.key == "dns-search") in.add_names(to, {}, option);
  }
}

void read_stanza(const Stanza& stanza, NetworkDevice& device, NetworkReader& in) {
  const YamlNode& options = stanza.options;
  // The broadcast address follows from the netmask.
  in.only_keys(options, {"address", "netmask", "broadcast", "gateway", "metric", "mtu", "hwaddress", "dns-nameservers",
                         "dns-search"});
  if (stanza.method == "static") {
    in.required(options, "address");
    for (const YamlNode& option : options.children)
      if (option.key == "address") in.add_address(device, option, options["netmask"]);
  } else if (stanza.method == "dhcp") {
    (stanza.v6 ? device.dhcp6 : device.dhcp4) = true;
  } else if (stanza.method == "auto" && stanza.v6) {
    device.advertisements = true;
  } else if (stanza.method != "manual") {
    in.unsupported(options.place, "unsupported method " + excerpt(stanza.method));
  }
  in.add_gateway(device, options["gateway"], options["metric"]);
  read_stanza_names(stanza, device.names, in);
  if (options["mtu"]) device.mtu = in.mtu(options["mtu"]);
  if (options["hwaddress"]) {
    device.mac = in.mac(options["hwaddress"]);
    device.name.clear();
  }
}

}  // namespace

NetworkDraft read_interfaces_file(std::string_view text, NetworkReader& in) {
  NetworkDraft out;
  for (const Stanza& stanza : stanzas_in(text, in)) {
    if (stanza.method == "loopback") {
      in.only_keys(stanza.options, {"dns-nameservers", "dns-search"});
      read_stanza_names(stanza, out.names, in);
      continue;
    }
    auto device = std::ranges::find(out.devices, stanza.name.text, &NetworkDevice::id);
    if (device == out.devices.end())
      device = out.devices.insert(
          device, {.id = stanza.name.text, .place = stanza.name.place, .name = in.pattern(stanza.name)});
    read_stanza(stanza, *device, in);
    if (out.devices.size() > kGuestDevicesMax) break;
  }
  return out;
}

}  // namespace ph::host
