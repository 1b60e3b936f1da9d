// [system]: accepted and refused values, places of errors, and defaults.
#include "core/settings/system.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "core/settings/parse.h"

namespace ph::settings {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

const std::string kNode = "[[listener]]\nbind = \"127.0.0.1:1883\"\n";
const std::string kKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";
const std::string kOne = kNode + "[[system.interface]]\nname = \"enp1s0\"\n";
const std::string kFixed = kOne + "addresses = [\"192.0.2.10/24\"]\n";

System system_of(const std::string& text) {
  const Outcome outcome = parse(text, "host");
  EXPECT_TRUE(outcome.settings) << outcome.to_string("f");
  return outcome.settings ? outcome.settings->system.value_or(System{}) : System{};
}

TEST(System, reads_every_key) {
  const System s = system_of(kNode + "[system]\nhostname = \"gw-17\"\nadmin_keys = [\"" + kKey + " anna@home\"]\n" + R"(
ntp = ["ntp.example.net", "192.0.2.4"]
dns = ["9.9.9.9#dns.quad9.net", "2620:fe::fe"]
proxy = "http://proxy.example.net:3128"
encrypt = "tpm2"
ca_certificates = ["""
-----BEGIN CERTIFICATE-----
MAMCAQE=
-----END CERTIFICATE-----
"""]
[[system.interface]]
mac = "52-54-00-AB-cd-ef"
dhcp = false
[[system.interface]]
name = "lan"
vlan = 20
parent = "52:54:00:ab:cd:EF"
addresses = ["192.0.2.10/24", "2001:db8::10/64"]
gateway = "192.0.2.1"
gateway6 = "fe80::1"
mtu = 1400
[[system.interface]]
name = "bond0"
bond = ["enp3s0", "52:54:00:00:00:01"]
bond_mode = "802.3ad"
)");
  EXPECT_EQ(s.hostname, "gw-17");
  EXPECT_THAT(s.admin_keys, ElementsAre(kKey + " anna@home"));
  EXPECT_EQ(s.encrypt, DiskEncryption::tpm2);
  ASSERT_EQ(s.interfaces.size(), 3u);
  EXPECT_EQ(s.interfaces[0].mac, "52:54:00:ab:cd:ef");
  EXPECT_EQ(s.interfaces[0].dhcp, false);
  EXPECT_EQ(s.interfaces[1].parent, s.interfaces[0].id());
  EXPECT_EQ(s.interfaces[1].dhcp, false);
  EXPECT_EQ(s.interfaces[2].dhcp, true);
  EXPECT_EQ(s.interfaces[2].bond_mode, BondMode::lacp);
}

TEST(System, the_same_address_is_allowed_on_no_two_interfaces_but_networks_may_lie_beside_each_other) {
  const std::string second = "[[system.interface]]\nname = \"enp2s0\"\naddresses = [";
  EXPECT_EQ(system_of(kFixed + second + "\"198.51.100.10/24\"]\n").interfaces.size(), 2u);
  // Every interface has a network fe80::/64.
  EXPECT_EQ(system_of(kOne + "addresses = [\"fe80::2/64\"]\n" + second + "\"fe80::3/64\"]\n").interfaces.size(), 2u);
  // Two addresses of one interface may share a network.
  EXPECT_EQ(system_of(kOne + "addresses = [\"192.0.2.10/24\", \"192.0.2.11/24\"]\n").interfaces.size(), 1u);
}

TEST(System, names_the_node_if_the_node_has_no_name) {
  const auto name = [](const std::string& text) {
    const Outcome outcome = parse(kNode + text, "host");
    return outcome.settings ? outcome.settings->node.name : outcome.to_string("f");
  };
  EXPECT_EQ(name("[system]\nhostname = \"gw-17.example.net\"\n"), "gw-17");
  EXPECT_EQ(name("[system]\nhostname = \"gw-17\"\n[node]\nname = \"edge\"\n"), "edge");
  EXPECT_EQ(name("[system]\n"), "host");
}

TEST(System, can_be_read_alone_if_another_table_has_an_error) {
  const std::string fixed = "[[system.interface]]\nname = \"enp1s0\"\naddresses = [\"192.0.2.10/24\"]\n";
  const auto system = parse_system("[[listener]]\nbind = 1883\n" + fixed);
  ASSERT_TRUE(system);
  ASSERT_EQ(system->interfaces.size(), 1u);
  EXPECT_EQ(system->interfaces[0].dhcp, false);
  EXPECT_FALSE(parse_system(fixed + "gateway = \"192.0.3.1\"\n"));
  EXPECT_FALSE(parse_system("system = 1"));
  EXPECT_TRUE(parse_system("= nothing"));
}

struct Refused {
  std::string text;    // the last line has the error
  std::string column;  // column of the error
  std::string message;
};
class SystemRefusals : public testing::TestWithParam<Refused> {};

TEST_P(SystemRefusals, name_line_and_column) {
  const Refused& refused = GetParam();
  const auto line = 1 + std::count(refused.text.begin(), refused.text.end(), '\n');
  const Outcome outcome = parse(refused.text + "\n", "host");
  EXPECT_FALSE(outcome.settings) << refused.text;
  EXPECT_THAT(outcome.to_string("f"),
              HasSubstr("f:" + std::to_string(line) + ":" + refused.column + ": error: " + refused.message));
}

INSTANTIATE_TEST_SUITE_P(
    , SystemRefusals,
    testing::Values(
        Refused{kNode + "[system]\nhostname = \"gw_17\"", "12", "`system.hostname` is \"gw_17\""},
        Refused{kNode + "[system]\nhostname = \"192.0.2.1\"", "12", "`system.hostname`"},
        Refused{kNode + "[system]\nadmin_keys = [\"" + kKey + "\", \"" + kKey + "\"]", "99",
                "`system.admin_keys` has this"},
        Refused{kNode + "[system]\nadmin_keys = [\"" + kKey.substr(0, 60) + "\"]", "15",
                "`system.admin_keys`: the key"},
        Refused{kNode + "[system]\nadmin_keys = [\"restrict " + kKey + "\"]", "15", "`system.admin_keys`: \"restrict"},
        Refused{kNode + "[system]\nadmin_keys = [\"" + kKey + "\\nssh-rsa A\"]", "15",
                "`system.admin_keys`: a key is one"},
        Refused{kNode + "[system]\nntp = [\"ntp example\"]", "8", "`system.ntp`: \"ntp example\" is no host name"},
        Refused{kNode + "[system]\ndns = [\"dns.example\"]", "8", "`system.dns`: \"dns.example\" is no address"},
        Refused{kNode + "[system]\ndns = [\"9.9.9.9#a b\"]", "8", "`system.dns`"},
        Refused{kNode + "[system]\nproxy = \"proxy:3128\"", "9", "`system.proxy`"},
        Refused{kNode + "[system]\nca_certificates = [\"/etc/ca.crt\"]", "20", "`system.ca_certificates`: is no cert"},
        Refused{kNode + "[system]\nhost = \"x\"", "1", "unknown key `host` in [system]"},
        Refused{kNode + "[[system.interface]]", "1", "[[system.interface]] needs `name` or `mac`"},
        Refused{kNode + "[[system.interface]]\nname = \"lo\"", "8", "the loopback interface"},
        Refused{kNode + "[[system.interface]]\nname = \"enp1s0 enp2s0\"", "8", "\"enp1s0 enp2s0\" is no name"},
        Refused{kNode + "[[system.interface]]\nname = \"a-name-beyond-15\"", "8", "\"a-name-beyond-15\" is no name"},
        Refused{kNode + "[[system.interface]]\nmac = \"52:54:00:12:34\"", "7", "\"52:54:00:12:34\" is no MAC"},
        Refused{kNode + "[[system.interface]]\nmac = \"01:00:5e:00:00:01\"", "7", "\"01:00:5e:00:00:01\" is no MAC"},
        Refused{kOne + "mac = \"52:54:00:12:34:56\"", "7", "`name` and `mac` exclude each other"},
        Refused{kOne + "[[system.interface]]\nname = \"enp1s0\"", "8", "interface \"enp1s0\" is there twice"},
        Refused{kOne + "dhcp = false", "8", "interface \"enp1s0\" has neither `dhcp` nor `addresses`"},
        Refused{kOne + "mtu = 576", "7", "`mtu`"},
        Refused{kOne + "addresses = [\"192.0.2.10\"]", "14", "\"192.0.2.10\" has no prefix length"},
        Refused{kOne + "addresses = [\"192.0.2.10/33\"]", "14", "\"192.0.2.10/33\" is no address"},
        Refused{kOne + "addresses = [\"192.0.2.0/24\"]", "14", "\"192.0.2.0/24\" is the address of the network"},
        Refused{kOne + "addresses = [\"192.0.2.255/24\"]", "14", "\"192.0.2.255/24\" is the broadcast address"},
        Refused{kOne + "addresses = [\"127.0.0.2/8\"]", "14", "\"127.0.0.2/8\" is a loopback address"},
        Refused{kOne + "addresses = [\"224.0.0.5/24\"]", "14", "\"224.0.0.5/24\" is not the address of a machine"},
        Refused{kFixed + "gateway = \"192.0.3.1\"", "11", "gateway \"192.0.3.1\" is outside of the networks"},
        Refused{kFixed + "gateway = \"192.0.2.10\"", "11", "`gateway` is the interface's own address"},
        Refused{kFixed + "gateway = \"fe80::1\"", "11", "`gateway` is \"fe80::1\", which is no IPv4 address"},
        Refused{kFixed + "gateway6 = \"2001:db8::1\"", "12", "gateway \"2001:db8::1\" is outside"},
        Refused{kOne + "gateway = \"192.0.2.1\"", "11", "`gateway` needs `addresses`"},
        Refused{kFixed + "gateway = \"192.0.2.1\"\n[[system.interface]]\nname = \"b\"\naddresses = [\"10.0.0.2/8\"]\n" +
                    "gateway = \"10.0.0.1\"",
                "11", "a second default gateway"},
        Refused{kFixed + "[[system.interface]]\nname = \"b\"\naddresses = [\"192.0.2.10/24\"]", "14",
                "address \"192.0.2.10/24\" is there twice"},
        Refused{kFixed + "[[system.interface]]\nname = \"b\"\naddresses = [\"192.0.2.130/25\"]", "14",
                "\"192.0.2.130/25\" overlaps the network of interface \"enp1s0\""},
        Refused{kFixed + "[[system.interface]]\nname = \"b\"\naddresses = [\"192.0.0.1/16\"]", "14",
                "\"192.0.0.1/16\" overlaps"},
        Refused{kOne + "[[system.interface]]\nname = \"v\"\nvlan = 5\nparent = \"enp9s0\"", "10",
                "`parent` is \"enp9s0\", which has no [[system.interface]]"},
        Refused{kOne + "[[system.interface]]\nname = \"v\"\nvlan = 5", "8", "`vlan` needs `parent`"},
        Refused{kOne + "parent = \"enp2s0\"", "10", "`parent` needs `vlan`"},
        Refused{kOne + "[[system.interface]]\nname = \"v\"\nparent = \"enp1s0\"\nvlan = 4095", "8", "`vlan`"},
        Refused{kOne + "[[system.interface]]\nname = \"v\"\nparent = \"enp1s0\"\nvlan = 5\n[[system.interface]]\n" +
                    "name = \"w\"\nparent = \"enp1s0\"\nvlan = 5",
                "8", "VLAN 5 of \"enp1s0\" is there twice"},
        Refused{kOne + "mtu = 1400\n[[system.interface]]\nname = \"v\"\nparent = \"enp1s0\"\nvlan = 5\nmtu = 1500", "7",
                "`mtu` is larger than that of the parent"},
        Refused{kOne + "[[system.interface]]\nname = \"bond0\"\nbond = [\"enp1s0\"]", "9",
                "bond member \"enp1s0\" has an own [[system.interface]]"},
        Refused{kOne + "[[system.interface]]\nname = \"bond0\"\nbond = [\"e2\", \"e2\"]", "15",
                "bond member \"e2\" is there twice"},
        Refused{kOne + "metric = 5\n[[system.interface]]\nname = \"b\"\nmetric = 5", "10", "a second default gateway"},
        Refused{kFixed + "on_link = true\ngateway = \"224.0.0.1\"", "11",
                "\"224.0.0.1\" is not the address of a machine"},
        Refused{kFixed + "route = [{to = \"default\"}]", "16", "`to` is the default route"},
        Refused{kFixed + "route = [{to = \"plant\"}]", "16", "\"plant\" is no network"},
        Refused{kFixed + "route = [{to = \"10.1.2.3/8\"}]", "16", "\"10.1.2.3/8\" is not the first address"},
        Refused{kFixed + "route = [{via = \"fe80::1\", to = \"10.0.0.0/8\"}]", "17",
                "`via` is \"fe80::1\", which is no IPv4"},
        Refused{kFixed + "route = [{via = \"192.0.3.1\", to = \"10.0.0.0/8\"}]", "17",
                "gateway \"192.0.3.1\" is outside"},
        Refused{kFixed + "route = [{to = \"10.0.0.0/8\"},\n{to = \"10.0.0.0/8\"}]", "7", "a second route to"},
        Refused{kOne + "bond_mode = \"802.3ad\"", "13", "`bond_mode` needs `bond`"}));

}  // namespace
}  // namespace ph::settings
