// Settings follow a renamed card, and a machine that differs from its settings is reported.
#include "host/system/cards.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "host/inventory/inventory.h"
#include "host/system/differences.h"
#include "host/system/machine.h"
#include "host/system/running_routes.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

using Names = std::map<std::string, std::string>;

constexpr const char* kFirstMac = "52:54:00:00:00:01";
constexpr const char* kSecondMac = "52:54:00:00:00:02";
constexpr const char* kOneCard = R"(
[[system.interface]]
name = "enp0s2"
addresses = ["10.0.2.15/24", "2001:db8:0:0::15/64"]
mtu = 1400
)";

settings::System system_of(const std::string& text) {
  return settings::parse_system(text).value();
}

std::string table_of(const std::string& name) {
  return "[[system.interface]]\nname = \"" + name + "\"\n";
}

class CardNames : public testing::Test {
 protected:
  CardNames() { std::filesystem::create_directories(root_ / "var/lib/posthouse-system"); }
  /// Applies the configuration to a machine with these cards, and returns the renamed ones.
  Names apply(const std::string& text, const Cards& present, bool at_boot = true) {
    std::filesystem::remove_all(root_ / "sys");
    for (const auto& [name, mac] : present) {
      const std::string folder = root_ / ("sys/class/net/" + name);
      std::filesystem::create_directories(folder);
      io::write_file(folder + "/uevent", "INTERFACE=" + name + "\n");
      io::write_file(folder + "/address", mac + "\n");
    }
    const CardFacts cards = read_card_facts(root_.path());
    EXPECT_TRUE(remember_cards(root_.path(), system_of(text), cards, at_boot));
    return renamed_cards(system_of(text), cards);
  }
  std::string planned_files(const std::string& text) const {
    std::string out;
    for (const SystemFile& file : plan_machine(text, read_local_state(root_.path())).files) out += file.text;
    return out;
  }

  io::TemporaryDirectory root_;
};

TEST_F(CardNames, the_settings_follow_a_card_even_if_a_new_one_takes_its_name) {
  EXPECT_EQ(apply(kOneCard, {{"enp0s2", kFirstMac}}), Names());
  for (const char* name : {"enp0s1", "enp0s2", "enp0s2"})
    EXPECT_EQ(apply(kOneCard, {{name, kSecondMac}, {"enp0s3", kFirstMac}}), (Names{{"enp0s2", "enp0s3"}}));
  EXPECT_THAT(planned_files(kOneCard), testing::HasSubstr("Name=enp0s3\n"));
  EXPECT_EQ(apply(kOneCard, {{"enp0s2", kFirstMac}}), Names());
}

TEST_F(CardNames, a_replacement_gets_the_settings_of_its_name_and_is_followed_then) {
  apply(kOneCard, {{"enp0s2", kFirstMac}});
  EXPECT_EQ(apply(kOneCard, {{"enp0s2", kSecondMac}}), Names());
  EXPECT_EQ(apply(kOneCard, {{"enp0s3", kSecondMac}}), (Names{{"enp0s2", "enp0s3"}}));
}

TEST_F(CardNames, vlans_and_bonds_follow_their_cards) {
  const std::string text =
      table_of("a") + table_of("v") + "vlan = 7\nparent = \"a\"\n" + table_of("bond0") + "bond = [\"b\", \"c\"]\n";
  apply(text, {{"a", kFirstMac}, {"b", kSecondMac}});
  EXPECT_EQ(apply(text, {{"b", kFirstMac}, {"c", kSecondMac}}), (Names{{"a", "b"}, {"b", "c"}, {"c", ""}}));
  const settings::System system = with_present_names(system_of(text), read_card_facts(root_.path()));
  EXPECT_EQ(system.interfaces[0].name, "b");
  EXPECT_EQ(system.interfaces[1].parent, "b");
  EXPECT_THAT(system.interfaces[2].bond, testing::ElementsAre("c", "c-absent"));
}

TEST_F(CardNames, a_new_table_selects_the_card_that_has_its_name_and_a_revert_undoes_that) {
  const Cards both = {{"enp0s2", kSecondMac}, {"enp0s3", kFirstMac}};
  apply(kOneCard, {{"enp0s2", kFirstMac}});
  apply(kOneCard, both);
  EXPECT_EQ(apply(table_of("enp0s3"), both, false), Names());
  EXPECT_EQ(apply(kOneCard, both, false), (Names{{"enp0s2", "enp0s3"}}));
  EXPECT_EQ(apply(kOneCard + table_of("enp0s3"), both, false), Names());
}

TEST_F(CardNames, a_backup_knows_the_card_that_a_reset_machine_has_forgotten) {
  const MachinePlaces places{.root = root_.path(), .appliance = true};
  const Cards both = {{"enp0s2", kSecondMac}, {"enp0s3", kFirstMac}};
  apply(kOneCard, {{"enp0s2", kFirstMac}});
  const MachineFile file = machine_files(places).at(0);
  const std::string saved = read_machine_file(places, file).value();
  apply("[system]\n", both);
  EXPECT_EQ(apply(kOneCard, both, false), Names());
  ASSERT_TRUE(write_machine_file(places, file, saved));
  EXPECT_EQ(apply(kOneCard, both, false), (Names{{"enp0s2", "enp0s3"}}));
}

TEST_F(CardNames, a_name_that_no_card_has_outlasts_a_boot_with_another_configuration) {
  apply(kOneCard, {{"enp0s2", kFirstMac}});
  apply("[system]\n", {{"enp0s3", kFirstMac}});
  EXPECT_EQ(apply(kOneCard, {{"enp0s3", kFirstMac}}, false), (Names{{"enp0s2", "enp0s3"}}));
}

TEST_F(CardNames, ports_that_share_an_address_keep_their_names) {
  apply(kOneCard, {{"enp0s2", kFirstMac}});
  EXPECT_EQ(apply(kOneCard, {{"lan1", kFirstMac}, {"lan2", kFirstMac}}), Names());
}

TEST(MachineComparison, names_an_absent_card_a_missing_address_and_a_wrong_mtu) {
  RunningMachine machine{{.present = {{"enp0s3", kFirstMac}}, .known = {}}, {{"enp0s3", {true, 1500, {}}}}, ""};
  const auto difference = [&] { return compare_machine(system_of(kOneCard), machine)["interface enp0s2"]; };
  EXPECT_EQ(difference(), "its card is absent; the machine has enp0s3");
  machine.cards.known["enp0s2"] = kFirstMac;
  EXPECT_EQ(difference(), "it lacks the address 10.0.2.15/24");
  machine.links["enp0s3"].addresses = {"10.0.2.15/24", "2001:db8::15/64"};
  EXPECT_EQ(difference(), "its MTU is 1500 instead of 1400");
  machine.links["enp0s3"].mtu = 1400;
  EXPECT_EQ(compare_machine(system_of(kOneCard), machine), MachineDifferences());
  machine.links["enp0s3"] = {false, 1400, {}};
  EXPECT_EQ(compare_machine(system_of(kOneCard), machine), MachineDifferences());
  machine.apply_fault = "firewall: no memory";
  EXPECT_THAT(compare_machine(system_of(kOneCard), machine)["system"], testing::EndsWith("firewall: no memory"));
}

TEST(MachineComparison, names_a_missing_route_and_an_unused_name_server) {
  const settings::System system =
      system_of(std::string("[system]\ndns = [\"9.9.9.9#dns.quad9.net\"]\n") + kOneCard + R"(
gateway = "10.0.2.2"
gateway6 = "2001:db8::1"
route = [{ to = "10.30.0.0/16" }]
)");
  const std::string zero(32, '0');
  const auto differences = [&](const std::string& ipv4, const std::string& ipv6, const char* server) {
    const RunningLink link{true, 1400, {"10.0.2.15/24", "2001:db8::15/64"}, parse_running_routes(ipv4, ipv6)["enp0s2"]};
    return compare_machine(system, {{.present = {{"enp0s2", kFirstMac}}, .known = {}},
                                    {{"enp0s2", link}},
                                    "",
                                    {security::parse_address(server).value()}});
  };
  const std::string gateway = "enp0s2\t00000000\t0202000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n";
  const std::string other_gateway = "enp0s2\t00000000\t0302000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n";
  const std::string plant = "enp0s2\t00001E0A\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
  const std::string gateway6 =
      zero + " 00 " + zero + " 00 20010db8000000000000000000000001 00000400 00000001 00000000 00000003   enp0s2\n";
  EXPECT_EQ(differences(gateway + plant, gateway6, "9.9.9.9"), MachineDifferences());
  EXPECT_EQ(differences(other_gateway + plant, gateway6, "9.9.9.9")["interface enp0s2"],
            "it lacks the route to 0.0.0.0/0 via 10.0.2.2");
  EXPECT_EQ(differences(gateway, gateway6, "9.9.9.9")["interface enp0s2"], "it lacks the route to 10.30.0.0/16");
  EXPECT_THAT(differences(gateway + plant, "", "9.9.9.9")["interface enp0s2"], testing::HasSubstr("/0 via 2001:db8:"));
  EXPECT_EQ(differences(gateway + plant, gateway6, "10.0.2.3"),
            (MachineDifferences{{"name server 9.9.9.9#dns.quad9.net", "the machine does not use it"}}));
}

}  // namespace
}  // namespace ph::host
