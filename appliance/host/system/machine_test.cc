#include "host/system/machine.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "host/helper/durable_file.h"
#include "host/system/places.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

const std::string kNode = "[[listener]]\nbind = \"[::]:1883\"\n";
const std::string kFixed = "[[system.interface]]\nname = \"enp1s0\"\naddresses = [\"192.0.2.10/24\"]\n";

std::string text_of(const MachinePlan& plan, std::string_view end) {
  for (const SystemFile& f : plan.files)
    if (f.path.ends_with(end)) return f.text;
  return "no file " + std::string(end);
}

TEST(Machine, keeps_its_own_addresses_and_only_ssh_if_another_table_is_wrong) {
  const MachinePlan plan = plan_machine(kNode + "listen = 1\n" + kFixed, {});
  EXPECT_THAT(plan.fault, HasSubstr("posthouse.toml:3:1: error: unknown key `listen`"));
  EXPECT_THAT(text_of(plan, "10-posthouse-enp1s0.network"), HasSubstr("Address=192.0.2.10/24"));
  EXPECT_THAT(plan.firewall, HasSubstr("tcp dport 22 accept"));
  EXPECT_THAT(plan.firewall, Not(HasSubstr("1883")));
}

TEST(Machine, uses_dhcp_if_the_table_system_is_wrong) {
  const MachinePlan plan = plan_machine(kNode + kFixed + "gateway = \"192.0.3.1\"\n", {.authorized_keys = "ssh-x A\n"});
  EXPECT_THAT(plan.fault, HasSubstr("is outside of the networks"));
  EXPECT_THAT(text_of(plan, "80-posthouse-dhcp.network"), HasSubstr("DHCP=yes"));
  EXPECT_EQ(text_of(plan, "authorized_keys"), "ssh-x A\n");
}

TEST(Machine, accepts_the_keys_of_the_configuration_and_its_own) {
  EXPECT_EQ(merged_keys({"ssh-ed25519 A anna", "ssh-ed25519 B"}, "# laptop\n\nssh-ed25519 C \r\nssh-ed25519 B"),
            "ssh-ed25519 A anna\nssh-ed25519 B\nssh-ed25519 C\n");
}

TEST(Machine, adds_authorities_to_those_of_the_system) {
  const MachinePlan plan =
      plan_machine(kNode + "[system]\nca_certificates = [\"-----BEGIN CERTIFICATE-----\\nMAMCAQE=\\n" +
                       "-----END CERTIFICATE-----\"]\n",
                   {.ca_bundle = "system\n"});
  EXPECT_EQ(plan.fault, "");
  EXPECT_THAT(text_of(plan, "ca-certificates.crt"), testing::StartsWith("system\n\n-----BEGIN"));
  EXPECT_THAT(text_of(plan, "environment"), HasSubstr("SSL_CERT_FILE=/run/posthouse-system/ca-certificates.crt"));
}

TEST(Machine, writes_what_changed_and_removes_what_is_configured_no_more) {
  const io::TemporaryDirectory root;
  const auto imported = LocalState{.network = {{"wan.network", "[Match]\n"}}};
  const auto first = write_files(root.path(), plan_machine(kNode + kFixed, imported).files);
  ASSERT_TRUE(first) << first.error().to_string();
  EXPECT_THAT(first->written, testing::Contains("/run/systemd/network/20-posthouse-import-wan.network"));
  std::ofstream(root.path() + "/run/systemd/network/70-other.network") << "[Match]\n";

  const auto same = write_files(root.path(), plan_machine(kNode + kFixed, imported).files);
  ASSERT_TRUE(same);
  EXPECT_THAT(same->written, IsEmpty());
  EXPECT_THAT(same->removed, IsEmpty());

  const auto second = write_files(root.path(), plan_machine(kNode, {}).files);
  ASSERT_TRUE(second);
  EXPECT_THAT(second->written, ElementsAre("/run/systemd/network/80-posthouse-dhcp.network"));
  EXPECT_THAT(second->removed, ElementsAre("/run/systemd/network/10-posthouse-enp1s0.network",
                                           "/run/systemd/network/20-posthouse-import-wan.network"));
  EXPECT_TRUE(std::filesystem::exists(root.path() + "/run/systemd/network/70-other.network"));
}

}  // namespace
}  // namespace ph::host
