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

const std::string kNode = "[[listener]]\nbind = \"[::]:1883\"\ntls = false\n";
const std::string kFixed = "[[system.interface]]\nname = \"enp1s0\"\naddresses = [\"192.0.2.10/24\"]\n";

std::string text_of(const MachinePlan& plan, std::string_view end) {
  for (const SystemFile& f : plan.files)
    if (f.path.ends_with(end)) return f.text;
  return "no file " + std::string(end);
}

TEST(Machine, keeps_its_own_addresses_and_only_ssh_if_another_table_is_wrong) {
  const MachinePlan plan = plan_machine(kNode + "listen = 1\n" + kFixed, {});
  EXPECT_THAT(plan.fault, HasSubstr("posthouse.toml:4:1: error: unknown key `listen`"));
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

const std::string kConsumerKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIB8eHRwbGhkYFxYVFBMSERAPDg0MCwoJCAcGBQQDAgEA";

std::string consumer_table(const std::string& name, const std::string& key, const std::string& masks = "\"clicks\"") {
  return "[[system.consumer]]\nname = \"" + name + "\"\nkeys = [\"" + key + "\"]\ncategories = [" + masks + "]\n";
}

TEST(Machine, gives_the_key_of_a_consumer_only_its_forced_command) {
  const std::string billing = consumer_table("billing", kConsumerKey);
  const MachinePlan plan = plan_machine(kNode + billing, {});
  EXPECT_EQ(
      text_of(plan, "consumer_keys"),
      "restrict,command=\"/usr/bin/posthouse ssh --consumer billing --socket '/var/lib/posthouse/consumer.sock'\" " +
          kConsumerKey + "\n");
  EXPECT_EQ(text_of(plan, "authorized_keys"), "");
  EXPECT_EQ(text_of(plan_machine("[node]\ndata_dir = \"/a'b\"\n" + kNode + billing, {}), "consumer_keys"), "");
}

TEST(Machine, admits_no_consumer_from_a_wrong_table) {
  const std::pair<std::string, std::string> wrong[] = {
      {consumer_table("a; sh", kConsumerKey), "`system.consumer.name` must have"},
      {consumer_table("a", "no-pty " + kConsumerKey), "`system.consumer.keys`"},
      {consumer_table("a", kConsumerKey, ""), "is empty"},
      {consumer_table("a", kConsumerKey, "\"a/b\""), "`system.consumer.categories`"},
      {consumer_table("a", kConsumerKey) + consumer_table("a", kConsumerKey), "two tables"},
      {consumer_table("a", kConsumerKey) + consumer_table("b", kConsumerKey + " again"), "this key twice"}};
  for (const auto& [table, fault] : wrong) {
    const MachinePlan plan = plan_machine(kNode + table, {});
    EXPECT_THAT(plan.fault, HasSubstr(fault));
    EXPECT_EQ(text_of(plan, "consumer_keys"), "no file consumer_keys");
  }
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
