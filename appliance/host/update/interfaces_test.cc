#include "host/update/interfaces.h"

#include <gtest/gtest.h>

namespace ph::update {
namespace {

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

TEST(Interfaces, need_one_address_if_the_previous_version_has_left_no_record) {
  Machine machine;
  machine.state = "/nonexistent";
  const LinkStates before = previous_interfaces(machine, "0.4.0");
  EXPECT_FALSE(check_interfaces(before, {{"ens3", LinkState::carrier}}));
  EXPECT_TRUE(check_interfaces(before, {{"ens3", LinkState::ipv4}}));
}

}  // namespace
}  // namespace ph::update
