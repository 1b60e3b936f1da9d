#include "host/system/uplink_choice.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "host/system/guest_network.h"

namespace ph::host {
namespace {

class Uplinks : public testing::Test {
 protected:
  /// Returns the active uplink after these rounds.
  std::string after(uint64_t rounds, const std::set<std::string>& working) {
    while (rounds-- > 0)
      choice_.round(routed_, [&](const std::string& name) {
        ++checks_[name];
        return working.contains(name);
      });
    return choice_.active();
  }

  UplinkMetrics routed_{{"wan", 100}, {"lte", 200}};
  UplinkChoice choice_{routed_, ""};
  std::map<std::string, int> checks_;
};

TEST_F(Uplinks, fail_over_after_three_failures_and_back_after_six_successes_in_a_row) {
  EXPECT_EQ(after(2, {"lte"}), "wan");
  for (int flaps = 0; flaps < 3; ++flaps) {
    EXPECT_EQ(after(1, {"lte"}), "lte");
    EXPECT_EQ(choice_.faults().at("wan"), "reaches no upstream; the traffic uses lte");
    EXPECT_EQ(after(5, {"wan", "lte"}), "lte");
  }
  EXPECT_EQ(after(1, {"wan", "lte"}), "wan");
  EXPECT_TRUE(choice_.faults().empty());
}

TEST_F(Uplinks, check_an_idle_backup_once_in_360_rounds_and_report_its_failure) {
  after(8640, {"wan", "lte"});
  EXPECT_EQ(checks_["lte"], 24);
  after(20, {"wan"});
  EXPECT_EQ(choice_.faults().at("lte"), "reaches no upstream; the traffic uses wan");
}

TEST_F(Uplinks, stay_during_an_outage_of_the_upstream_whenever_it_ends) {
  EXPECT_EQ(after(602, {}), "wan");
  EXPECT_EQ(checks_["lte"], 100);
  EXPECT_TRUE(choice_.faults().empty());
  int checks = 0;
  choice_.round(routed_, [&](const std::string&) { return ++checks > 1; });
  EXPECT_EQ(checks, 3);
  EXPECT_EQ(choice_.active(), "wan");
  EXPECT_TRUE(choice_.faults().empty());
}

TEST_F(Uplinks, report_a_cable_that_is_missing_from_the_start_and_follow_a_renamed_modem) {
  routed_ = {{"usb1", 200}};
  EXPECT_EQ(after(3, {"usb1"}), "usb1");
  EXPECT_THAT(choice_.faults(), testing::ElementsAre(testing::Pair("wan", testing::HasSubstr("no carrier"))));
}

TEST_F(Uplinks, use_the_gateway_of_another_lease_only_as_the_last_resort) {
  routed_["plant"] = 1024;
  EXPECT_EQ(after(20, {"lte", "plant"}), "lte");
  EXPECT_EQ(checks_["plant"], 0);
  EXPECT_EQ(after(9, {"plant"}), "plant");
}

TEST(DeclaredUplinks, are_the_same_for_the_configuration_and_for_cloud_init) {
  const std::string tables =
      R"(system.interface = [{name = "wan", addresses = ["192.0.2.9/24"], gateway = "192.0.2.1"},)";
  const auto declared = [&](const std::string& last) {
    return declared_uplinks(configured_devices(settings::parse_system(tables + last).value()));
  };
  const auto guest = read_guest_network(NetworkFormat::cloud_init, R"(version: 2
ethernets:
  wan: {addresses: [192.0.2.9/24], gateway4: 192.0.2.1}
  lte: {dhcp4: true, dhcp4-overrides: {route-metric: 200}})");
  const UplinkMetrics both{{"wan", 0}, {"lte", 200}};
  EXPECT_EQ(declared(R"({name = "lte", metric = 200}])"), both);
  EXPECT_EQ(declared_uplinks(guest.value().devices), both);
  EXPECT_TRUE(declared(R"({name = "lte"}])").empty());
}

}  // namespace
}  // namespace ph::host
