// The files for systemd's tools as text, so that a reviewer can compare them with the manuals of systemd.
#include "host/system/system_files.h"

#include <gtest/gtest.h>

#include "core/settings/parse.h"

namespace ph::host {
namespace {

constexpr std::string_view kHead = "# Written by posthouse from [system] in posthouse.toml; changes are overwritten.\n";

settings::Settings settings_of(const std::string& text) {
  const settings::Outcome outcome = settings::parse("[[listener]]\nbind = \"127.0.0.1:1883\"\n" + text, "posthouse");
  EXPECT_TRUE(outcome.settings) << outcome.to_string("f");
  return outcome.settings.value_or(settings::Settings{});
}
std::string all_text(const std::vector<SystemFile>& files) {
  std::string out;
  for (const SystemFile& f : files) {
    std::string text = f.text;
    if (text.starts_with(kHead)) text.erase(0, kHead.size());
    out += "=== " + f.path.substr(f.path.rfind('/') + 1) + "\n" + text;
  }
  return out;
}

TEST(SystemFiles, use_dhcp_everywhere_without_a_configuration) {
  EXPECT_EQ(all_text(network_files({})), R"(=== 80-posthouse-dhcp.network
[Match]
Type=ether

[Network]
LinkLocalAddressing=ipv6
DHCP=yes
IPv6AcceptRA=yes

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

TEST(SystemFiles, describe_fixed_addresses_vlans_and_bonds) {
  const auto settings = settings_of(R"(
[system]
dns = ["192.0.2.53"]
ntp = ["192.0.2.123"]
[[system.interface]]
name = "bond0"
bond = ["enp1s0", "52:54:00:00:00:02"]
dhcp = false
mtu = 9000
[[system.interface]]
name = "lan"
vlan = 20
parent = "bond0"
addresses = ["192.0.2.10/24", "2001:db8::10/64"]
gateway = "192.0.2.1"
gateway6 = "fe80::1"
)");
  EXPECT_EQ(all_text(network_files(*settings.system)), R"(=== 80-posthouse-dhcp.network
=== 10-posthouse-bond0+enp1s0.network
[Match]
Name=enp1s0

[Network]
Bond=bond0
=== 10-posthouse-bond0+52-54-00-00-00-02.network
[Match]
PermanentMACAddress=52:54:00:00:00:02

[Network]
Bond=bond0
=== 10-posthouse-bond0.netdev
[NetDev]
Name=bond0
Kind=bond

[Bond]
MIIMonitorSec=100ms
Mode=active-backup
=== 10-posthouse-bond0.network
[Match]
Name=bond0

[Link]
MTUBytes=9000

[Network]
LinkLocalAddressing=ipv6
DHCP=no
IPv6AcceptRA=no
VLAN=lan
=== 10-posthouse-lan.netdev
[NetDev]
Name=lan
Kind=vlan

[VLAN]
Id=20
=== 10-posthouse-lan.network
[Match]
Name=lan

[Network]
LinkLocalAddressing=ipv6
DHCP=no
IPv6AcceptRA=yes
Address=192.0.2.10/24
Address=2001:db8:0:0:0:0:0:10/64

[Route]
Destination=0.0.0.0/0
Gateway=192.0.2.1

[Route]
Destination=0:0:0:0:0:0:0:0/0
Gateway=fe80:0:0:0:0:0:0:1
GatewayOnLink=yes

[IPv6AcceptRA]
UseDNS=no
UseGateway=no
UseMTU=yes
UseAutonomousPrefix=no
DHCPv6Client=no
)");
}

TEST(SystemFiles, configure_names_time_and_downloads) {
  const auto settings = settings_of(R"([system]
dns = ["9.9.9.9#dns.quad9.net"]
ntp = ["ntp1.example.net", "192.0.2.4"]
proxy = "http://proxy:3128"
)");
  EXPECT_EQ(all_text(service_files(*settings.system)), R"(=== 10-posthouse.conf
[Resolve]
DNS=9.9.9.9#dns.quad9.net
Domains=~.
DNSOverTLS=yes
=== 10-posthouse.conf
[Time]
NTP=ntp1.example.net 192.0.2.4
=== environment
http_proxy=http://proxy:3128
https_proxy=http://proxy:3128
)");
  EXPECT_TRUE(service_files({}).empty());
}

TEST(SystemFiles, name_the_machine_after_the_node_without_a_host_name) {
  EXPECT_EQ(hostname_of(settings_of("")), "posthouse");
  EXPECT_EQ(hostname_of(settings_of("[node]\nname = \"gw-17\"\n")), "gw-17");
  EXPECT_EQ(hostname_of(settings_of("[node]\nname = \"gw_17\"\n")), "posthouse");
  EXPECT_EQ(hostname_of(settings_of("[node]\nname = \"gw-17\"\n[system]\nhostname = \"a.example\"\n")), "a.example");
}

}  // namespace
}  // namespace ph::host
