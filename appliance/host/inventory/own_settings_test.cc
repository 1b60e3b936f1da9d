#include "host/inventory/own_settings.h"

#include <gtest/gtest.h>

#include "core/settings/parse.h"

namespace ph::host {
namespace {

constexpr std::string_view kListener = "# of the hall\n[[listener]]\nbind = '127.0.0.1:1883'\n";

std::string admin_key(std::string_view comment) {
  return "'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f " + std::string(comment) +
         "'";
}

std::string with_system(std::string_view name, std::string_view address) {
  return std::string(kListener) + "[system]\nhostname = '" + std::string(name) + "'\nadmin_keys = [" + admin_key(name) +
         "]\n[[system.interface]]\nname = 'eth0'\naddresses = ['" + std::string(address) + "']\n";
}

TEST(OnOtherMachine, a_node_keeps_its_name_and_the_machine_its_network_and_keys) {
  const std::string text = on_other_machine(with_system("fra", "192.0.2.1/24"), with_system("new", "192.0.2.2/24"));
  const auto found = settings::parse(text, "posthouse").settings;
  ASSERT_TRUE(found) << text;
  EXPECT_EQ(found->node.name, "fra");
  ASSERT_EQ(found->system->interfaces.size(), 1U);
  EXPECT_EQ(found->system->interfaces[0].addresses, std::vector<std::string>{"192.0.2.2/24"});
  ASSERT_EQ(found->system->admin_keys.size(), 1U);
  EXPECT_TRUE(found->system->admin_keys[0].ends_with(" new"));
  EXPECT_TRUE(text.starts_with(kListener));
}

TEST(OnOtherMachine, a_machine_without_settings_takes_none_of_the_former_one) {
  const std::string text = on_other_machine(with_system("fra", "192.0.2.1/24"), std::string(kListener));
  const auto found = settings::parse(text, "posthouse").settings;
  ASSERT_TRUE(found) << text;
  EXPECT_EQ(found->node.name, "fra");
  EXPECT_TRUE(found->system->interfaces.empty());
  EXPECT_TRUE(found->system->admin_keys.empty());
}

TEST(OnOtherMachine, two_configurations_without_the_table_stay_valid) {
  EXPECT_TRUE(settings::parse(on_other_machine(std::string(kListener), std::string(kListener)), "posthouse").settings);
}

}  // namespace
}  // namespace ph::host
