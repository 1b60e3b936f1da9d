// From the text of a hypervisor to the files of systemd-networkd. tests/integration/test_hypervisors.py runs networkd.
#include "host/system/guest_network.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "host/system/guest_network_files.h"
#include "support/golden.h"

namespace ph::host {
namespace {

using testing::AllOf;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

std::string hypervisor_sample(const std::string& name) {
  return test::read_file(test::tests_folder() / "support/hypervisors" / name);
}

/// Returns the generated files without their comments, or the error.
std::string generated(const std::string& text, NetworkFormat format = NetworkFormat::cloud_init,
                      const settings::System& system = {}, const std::vector<std::string>& cards = {}) {
  const auto network = read_guest_network(format, text);
  if (!network) return network.error().detail;
  std::string out;
  for (const SystemFile& file : guest_network_files(*network, system, cards))
    out += "=== " + file.path.substr(file.path.rfind('-') + 1) + file.text.substr(file.text.find('\n'));
  return out;
}

/// Returns a file of version 2 whose only card has these keys. They begin in line 3, column 8.
std::string one_card(const std::string& keys) {
  return "version: 2\nethernets:\n  en0: {" + keys + "}\n";
}

TEST(GuestNetwork, selects_the_cards_of_proxmox_by_mac_address) {
  EXPECT_EQ(generated(hypervisor_sample("proxmox/network-config")), R"(=== 00.network
[Match]
Type=ether
Kind=!bond vlan bridge
MACAddress=52:54:00:00:00:01

[Network]
LinkLocalAddressing=ipv6
DHCP=no
IPv6AcceptRA=yes
Address=192.0.2.10/24
Address=2001:db8:0:0:0:0:0:10/64
DNS=192.0.2.53
Domains=plant.example

[Route]
Destination=0.0.0.0/0
Gateway=192.0.2.1

[Route]
Destination=0:0:0:0:0:0:0:0/0
Gateway=2001:db8:0:0:0:0:0:1

[DHCPv6]
UseHostname=no
UseDNS=yes
UseNTP=yes
UseDomains=no

[IPv6AcceptRA]
UseDNS=yes
UseGateway=no
UseMTU=yes
=== 01.network
[Match]
Type=ether
Kind=!bond vlan bridge
MACAddress=52:54:00:00:00:02

[Network]
LinkLocalAddressing=ipv6
DHCP=ipv4
IPv6AcceptRA=yes
DNS=192.0.2.53
Domains=plant.example

[DHCPv4]
UseHostname=no
UseDNS=yes
UseNTP=yes
UseDomains=no
UseMTU=yes
UseRoutes=yes

[DHCPv6]
UseHostname=no
UseDNS=yes
UseNTP=yes
UseDomains=no

[IPv6AcceptRA]
UseDNS=yes
UseGateway=yes
UseMTU=yes
)");
}

TEST(GuestNetwork, has_the_same_bond_and_vlan_in_all_formats) {
  const std::string files = generated(hypervisor_sample("bonded/network-config"));
  EXPECT_THAT(
      files,
      AllOf(HasSubstr("PermanentMACAddress=52:54:00:00:00:01\n\n[Network]\nBond=bond0\nPrimarySlave=yes\n"),
            HasSubstr("PermanentMACAddress=52:54:00:00:00:02\n\n[Network]\nBond=bond0\n==="),
            HasSubstr("Name=bond0\nKind=bond\n\n[Bond]\nMIIMonitorSec=200ms\nMode=active-backup\n"),
            HasSubstr("Address=192.0.2.10/24\nVLAN=office\n"), HasSubstr("Name=office\nKind=vlan\n\n[VLAN]\nId=20\n")));
  EXPECT_EQ(generated(R"(version: 1
config:
- {type: physical, name: eth0, mac_address: "52:54:00:00:00:01"}
- {type: physical, name: eth1, mac_address: "52:54:00:00:00:02"}
- type: bond
  name: bond0
  bond_interfaces: [eth0, eth1]
  params: {bond-mode: 1, bond-miimon: 200, bond-primary: eth0}
  subnets: [{type: static, address: 192.0.2.10/24}]
- {type: vlan, name: office, vlan_link: bond0, vlan_id: 20, subnets: [{type: static, address: 198.51.100.10, netmask: 24}]}
)"),
            files);
  std::string renamed = files;
  for (size_t at = 0; (at = renamed.find("office")) != renamed.npos;) renamed.replace(at, 6, "vlan20");
  EXPECT_EQ(generated(R"({"links": [
{"id": "a", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01"},
{"id": "b", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:02"},
{"id": "c", "type": "bond", "bond_links": ["a", "b"], "bond_mode": "active-backup", "bond_miimon": 200, "bond_primary": "a"},
{"id": "d", "type": "vlan", "vlan_link": "c", "vlan_id": 20}], "networks": [
{"type": "ipv4", "link": "c", "ip_address": "192.0.2.10/24"},
{"type": "ipv4", "link": "d", "ip_address": "198.51.100.10", "netmask": "255.255.255.0"}]})",
                      NetworkFormat::openstack),
            renamed);
}

TEST(GuestNetwork, takes_eth0_without_a_mac_address_for_the_first_card) {
  const std::string text = hypervisor_sample("proxmox_config_drive/openstack/content/0000");
  EXPECT_TRUE(needs_card_order(read_guest_network(NetworkFormat::interfaces, text).value()));
  EXPECT_THAT(generated(text, NetworkFormat::interfaces, {}, {"ens18", "ens19"}), HasSubstr("\nName=ens18\n"));
  EXPECT_THAT(generated(text, NetworkFormat::interfaces, {}, {"eth1", "eth0"}), HasSubstr("\nName=eth0\n"));
  EXPECT_FALSE(needs_card_order(
      read_guest_network(NetworkFormat::cloud_init, hypervisor_sample("proxmox/network-config")).value()));
}

TEST(GuestNetwork, gives_a_route_without_a_device_to_the_card_of_its_gateway) {
  EXPECT_THAT(generated(R"(version: 1
config:
- {type: nameserver, address: 198.51.100.53, interface: en1}
- {type: route, destination: 203.0.113.7/24, gateway: 198.51.100.1, metric: 3}
- {type: physical, name: en0, subnets: [{type: static, address: 192.0.2.10/24}]}
- {type: physical, name: en1, subnets: [{type: static, address: 198.51.100.10/24}]}
)"),
              HasSubstr("Address=198.51.100.10/24\nDNS=198.51.100.53\n\n[Route]\nDestination=203.0.113.0/24\n"
                        "Gateway=198.51.100.1\nMetric=3\n"));
}

TEST(GuestNetwork, uses_dhcp_on_all_cards_if_the_file_has_only_name_servers) {
  EXPECT_THAT(generated("version: 1\nconfig:\n- type: nameserver\n  address: ['192.0.2.53']\n  search: ['.']\n"),
              AllOf(HasSubstr("bridge\n\n[Network]"), HasSubstr("DHCP=yes\n"), HasSubstr("DNS=192.0.2.53\n\n")));
  EXPECT_EQ(generated("network: {config: disabled}\n"), "");
  EXPECT_EQ(generated(""), "");
}

TEST(GuestNetwork, limits_leases_by_overrides_and_by_the_configuration) {
  EXPECT_THAT(generated(one_card("dhcp4: Yes, dhcp4-overrides: {use-routes: no, use-dns: off, route-metric: 200}")),
              HasSubstr("UseDNS=no\nUseNTP=yes\nUseDomains=no\nUseMTU=yes\nUseRoutes=no\nRouteMetric=200\n"));
  const std::string text = one_card("dhcp4: true, mtu: 1400, nameservers: {addresses: [192.0.2.53]}");
  EXPECT_THAT(generated(text, NetworkFormat::cloud_init, {.ntp = {"192.0.2.4"}, .dns = {"192.0.2.5"}}),
              AllOf(HasSubstr("UseDNS=no\nUseNTP=no\nUseDomains=no\nUseMTU=no\n"), Not(HasSubstr("192.0.2.53"))));
  EXPECT_EQ(generated(text, NetworkFormat::cloud_init, {.interfaces = {{.name = "en7"}}}), "");
}

TEST(GuestNetwork, reports_unsupported_keys_and_uses_the_others) {
  const std::string text = R"(version: 2
ethernets:
  en0:
    dhcp4: true
    wakeonlan: true
    routes:
    - {to: default, via: 192.0.2.9, table: 7}
wifis: {}
)";
  EXPECT_THAT(read_guest_network(NetworkFormat::cloud_init, text).value().unsupported,
              ElementsAre("8:1: unsupported key `wifis`", "5:5: unsupported key `wakeonlan`",
                          "7:37: unsupported key `table`", "7:7: this route is not used"));
  EXPECT_THAT(generated(text), AllOf(HasSubstr("DHCP=ipv4"), Not(HasSubstr("192.0.2.9"))));
  EXPECT_THAT(read_guest_network(NetworkFormat::interfaces, "iface eth0 inet dhcp\n  up reboot\n").value().unsupported,
              ElementsAre("2:3: unsupported key `up`"));
  std::string many = "dhcp4: true";
  for (int i = 0; i < 100; ++i) many += ", k" + std::to_string(i) + ": 1";
  EXPECT_EQ(read_guest_network(NetworkFormat::cloud_init, one_card(many)).value().unsupported.size(), 33);
}

TEST(GuestNetwork, refuses_an_invalid_file_with_the_place) {
  const std::string card = one_card("dhcp4: true");
  std::string many = "version: 2\nethernets:\n";
  for (int i = 0; i < 65; ++i) many += "  en" + std::to_string(i) + ": {dhcp4: true}\n";
  const std::pair<std::string, std::string> cases[] = {
      {"version: 3\n", "1:1: the version must be 1 or 2"},
      {"ethernets: {}\n", "1:1: the key `version` is missing"},
      {"version: 2\nethernet: {en0: {dhcp4: true}}\n", "no device gets an address; 2:1: unsupported key `ethernet`"},
      {"text\n", "1:1: `text` is not a mapping"},
      {one_card("addresses: [192.0.2.300/24]"), "3:21: `192.0.2.300/24` is not an IP address"},
      {one_card("addresses: [192.0.2.3]"), "3:21: `192.0.2.3` has no prefix length, such as /24"},
      {one_card("addresses: [192.0.2.3/33]"), "3:21: `192.0.2.3/33` is not an address with a prefix length"},
      {one_card("addresses: [192.0.2.3/255.0.255.0]"), "is not an address with a prefix length"},
      {one_card("addresses: [224.0.0.1/24]"), "is not an address of a machine"},
      {one_card("adresses: [192.0.2.3/24]"), "3:3: no device gets an address; 3:9: unsupported key `adresses`"},
      {one_card("dhcp4: maybe"), "3:9: `maybe` is not true or false"},
      {one_card("mtu: 20"), "3:9: `20` is not a number from 68 to 65535"},
      {one_card("routes: [{to: '::/0', via: 192.0.2.1}]"), "is not of the same IP version"},
      {one_card("dhcp4: true, match: {path: x}"), "3:22: `match` cannot select a card"},
      {card + "bonds: {b: {interfaces: [en1]}}\n", "4:9: the member `en1` is no card of this file"},
      {card + "bonds: {b: {interfaces: [en0]}}\n", "3:3: a member of a bond cannot have addresses"},
      {card + "vlans: {v: {id: 5, link: v}}\n", "4:9: the link `v` is no bond"},
      {card + "vlans: {en0: {id: 5, link: en0}}\n", "4:9: two devices have the name `en0`"},
      {many, "67:3: more than 64 devices"}};
  for (const auto& [text, fault] : cases) EXPECT_THAT(generated(text), HasSubstr(fault)) << text;
  EXPECT_EQ(generated(R"({"networks": [{"link": "x"}]})", NetworkFormat::openstack),
            "1:16: `x` is no link of this file");
  EXPECT_EQ(generated("\niface eth0 inet static\n", NetworkFormat::interfaces), "2:1: the key `address` is missing");
}

TEST(GuestNetwork, refuses_a_line_break_in_each_text) {
  const std::string more = R"(\nDHCPServer=yes")";
  for (const std::string& text :
       {one_card("dhcp4: true, match: {name: \"en0" + more + "}"),
        one_card("dhcp4: true, match: {driver: \"e" + more + "}"),
        one_card("dhcp4: true, nameservers: {search: [\"a.example" + more + "]}"),
        one_card("addresses: [\"192.0.2.1/24" + more + "]"),
        one_card("dhcp4: true") + "vlans: {\"v" + more + ": {id: 1, link: en0}}\n",
        one_card("") + "bonds: {b: {dhcp4: true, interfaces: [en0], parameters: {mode: \"0" + more + "}}}\n"})
    EXPECT_THAT(generated(text), AllOf(HasSubstr("` is not "), Not(HasSubstr("\n")))) << text;
}

}  // namespace
}  // namespace ph::host
