#include "host/update/interfaces.h"

#include <gtest/gtest.h>

namespace ph::update {
namespace {

std::string journal_of(const std::string& boot, std::initializer_list<const char*> messages) {
  std::string out;
  for (const char* message : messages) out += R"({"_BOOT_ID":")" + boot + R"(","MESSAGE":")" + message + "\"}\n";
  return out;
}

TEST(Interfaces, must_each_reach_their_state_under_any_name) {
  using enum LinkState;
  const auto fault = [](const LinkStates& now) {
    const Result<> checked = check_interfaces({{"plant", ipv4}, {"wan", ipv4}}, now);
    return checked ? "" : checked.error().detail;
  };
  EXPECT_EQ(fault({{"plant", ipv4}, {"wan", ipv4}, {"spare", present}}), "");
  EXPECT_EQ(fault({{"plant", ipv4}, {"wannp0", ipv4}}), "");
  EXPECT_EQ(fault({{"plant", ipv4}, {"wannp0", carrier}}), "wan worked before the update, and is missing");
  EXPECT_EQ(fault({{"other", ipv4}}), "wan worked before the update, and is missing");
  EXPECT_EQ(fault({{"plant", present}, {"wan", ipv4}}), "plant worked before the update, and has no carrier");
  EXPECT_EQ(fault({{"plant", ipv4}, {"wan", address}}), "wan worked before the update, and has no IPv4 address");
}

TEST(Interfaces, of_an_older_release_are_those_of_its_last_boot) {
  const std::string lines =
      journal_of("a", {"old0: Gained carrier"}) +
      journal_of(
          "b", {"lo: Gained carrier", "Enumeration completed", "ens3: Gained carrier", "ens4: Gained carrier",
                "ens3: DHCPv4 address 192.0.2.15/24, gateway 192.0.2.2 acquired from 192.0.2.2", "usb0: Gained carrier",
                "usb0: Lost carrier", "usb0: DHCP lease lost", "ens3: DHCP lease lost"}) +
      journal_of("c", {"lo: Gained carrier"});
  EXPECT_EQ(interfaces_in_journal(lines, "c", {{"ens4", LinkState::present}, {"absent0", LinkState::present}}),
            (LinkStates{{"ens3", LinkState::ipv4}, {"ens4", LinkState::address}}));
}

TEST(Interfaces, are_required_also_after_a_rotation_of_the_journal) {
  EXPECT_EQ(interfaces_in_journal(journal_of("b", {"ens3: DHCP lease lost"}), "c", {{"ens4", LinkState::present}}),
            (LinkStates{{"ens3", LinkState::carrier}, {"ens4", LinkState::present}}));
  EXPECT_FALSE(check_interfaces(interfaces_in_journal("", "c", {}), {}));
  EXPECT_TRUE(check_interfaces(interfaces_in_journal("", "c", {}), {{"ens3", LinkState::ipv4}}));
}

}  // namespace
}  // namespace ph::update
