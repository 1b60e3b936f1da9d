#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/fleet/value_table.h"
#include "core/settings/fleet_template.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

const std::string kEnrolling = R"(
[[listener]]
bind = "127.0.0.1:1883"
[tls]
ca = "/ca.crt"
[[upstream]]
name = "dc"
addresses = ["dc:3706"]
[fleet]
)";

std::string fleet_errors(const std::string& keys) {
  return parse(kEnrolling + keys, "shop-1").to_string("f");
}

TEST(FleetSettings, gateway_without_a_certificate_enrols_and_permits_nothing) {
  const Outcome outcome = parse(kEnrolling + "upstream = 'dc'", "shop-1");
  ASSERT_EQ(outcome.to_string("f"), "");
  EXPECT_TRUE(outcome.settings->fleet.enrols && outcome.settings->fleet.allow.empty());
  EXPECT_EQ(outcome.settings->tls->key, "/var/lib/posthouse/fleet/node.key");
}

TEST(FleetSettings, keys_that_could_not_be_obeyed_are_errors) {
  using testing::HasSubstr;
  EXPECT_THAT(fleet_errors(""), HasSubstr("`cert`"));
  EXPECT_THAT(fleet_errors("issuers = ['MAA=']"), HasSubstr("would accept revoked gateways"));
  const auto managed = [](const char* keys) { return fleet_errors(std::string("upstream = 'dc'\n") + keys); };
  EXPECT_THAT(managed("allow = ['config']"), HasSubstr("needs `fleet.keys`"));
  EXPECT_THAT(managed("allow = ['shell']"), HasSubstr("has \"shell\""));
  EXPECT_THAT(managed("keep = ['broker.acl']"), HasSubstr("no top-level table"));
  EXPECT_THAT(managed("window = '2-5'"), HasSubstr("no period"));
  EXPECT_THAT(managed("keys = ['text']"), HasSubstr("is damaged"));
  EXPECT_THAT(managed("[receiver]\nlink = ':3706'"), HasSubstr("neither receive links"));
}

TEST(FleetTemplate, values_stay_text) {
  const auto rows =
      fleet::read_value_table("Shops\n\nName;Shop Code;Note\n;;\n007;\"1e3\"\"\n[tls] ${value.note}\";x\n");
  ASSERT_TRUE(rows) << rows.error().detail;
  Diagnostics out;
  Value tree = read_template("[node]\nsite = '${value.name}/${value.Shop_Code}/${username}'", out);
  EXPECT_EQ(fill_values(tree, rows->at(0).values, out).size(), 2U) << "an unused column stays with the operator";
  const Value read = read_tree(write_tree(tree));
  ASSERT_EQ(read.entries.size(), 1U);
  EXPECT_EQ(read.find("node")->value.find("site")->value.text, "007/1e3\"\n[tls] ${value.note}/${username}");
}

TEST(FleetTemplate, local_keys_and_comments_are_no_edit) {
  const std::string before = planned_keys(kEnrolling, {"system"});
  EXPECT_EQ(planned_keys(kEnrolling + "window = '02:00-03:00'\n# note\n[system]\n[node]\nname = 'a'", {"system"}),
            before);
  EXPECT_NE(planned_keys(kEnrolling + "[node]\nsite = 'a'", {"system"}), before);
}

}  // namespace
}  // namespace ph::settings
