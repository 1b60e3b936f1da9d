#include "core/settings/hazards.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/settings/parse.h"
#include "core/settings/paths.h"

namespace ph::settings {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::StartsWith;

const std::string kTls = "[tls]\nca = \"/a\"\ncert = \"/b\"\nkey = \"/c\"\n";

std::string check(const std::string& text) {
  return parse(text, "host").to_string("f");
}

/// Returns a valid configuration with `dir` in line 2, in an [agent] table.
std::string agent(const std::string& dir, const std::string& more = "") {
  return "[agent]\ndir = \"" + dir + "\"\n" + more +
         "[node]\ndata_dir = \"/srv/state\"\n[[upstream]]\nname = \"u\"\naddresses = [\"127.0.0.1:1\"]\n"
         "[[route]]\nname = \"r\"\nto = [\"u\"]\n";
}

TEST(Hazards, an_agent_deletes_no_system_files_by_default) {
  for (const char* dir : {"/var/log", "/var/log/", "/var/log/nginx", "/var/./log", "/etc", "/etc/x", "/home",
                          "/usr/share", "/root", "/run/x", "/var", "/var/spool", "/srv/../var/log"})
    EXPECT_THAT(check(agent(dir)), AllOf(StartsWith("f:2:7: error: `agent.dir` is "), HasSubstr("mode = \"tail\"")))
        << dir;
  for (const char* dir : {"/var/spool/posthouse", "/var/lib/posthouse/in", "/data/log", "/var/logs", "/opt/app/log"})
    EXPECT_EQ(check(agent(dir)), "") << dir;
  EXPECT_EQ(check(agent("/var/log", "mode = \"tail\"\n")), "");
  EXPECT_EQ(check(agent("/home", "mode = \"spool\"\n")), "") << "the operator has chosen";
}

TEST(Hazards, the_grant_of_an_earlier_fleet_setup_keeps_its_hour_and_is_safe) {
  const auto manager = [](const std::string& more) {
    return kTls + R"([receiver]
link = "*:3706"
dir = "/var/lib/posthouse/events"
[[route]]
name = "all"
to = ["files"]
[[receiver.peer]]
name = "shop-*"
topics = ["alarms/#", "responses/#", "sensors/#", "gateways/{node}/#", "spBv1.0/{node}/#"]
commands = ["gateways/{node}/commands/#", "spBv1.0/{node}/NCMD/#", "spBv1.0/{node}/DCMD/#", "spBv1.0/STATE/+")" +
           more + "]\n[[listener]]\nbind = \"127.0.0.1:1883\"\n";
  };
  const Outcome outcome = parse(manager(""), "fra");
  ASSERT_EQ(outcome.errors(), 0U) << outcome.to_string("f");
  EXPECT_EQ(outcome.settings->receiver->peers[0].command_expiry, std::chrono::hours(1));
  EXPECT_THAT(check(manager(", \"prices/#\"")), HasSubstr("error: `commands` needs `command_expiry`"));
}

TEST(Hazards, a_node_needs_a_component) {
  EXPECT_THAT(check(""), StartsWith("f:1:1: error: no component is configured; add [agent], [receiver], [[input]] or"));
  EXPECT_THAT(check("[node]\nname = \"n\"\n[log]\nlevel = \"info\"\n"), HasSubstr("no component is configured"));
  EXPECT_THAT(check("[agnt]\ndir = \"/a\"\n"), AllOf(HasSubstr("did you mean `agent`?"), Not(HasSubstr("component"))));
}

TEST(Hazards, a_listener_on_a_network_uses_tls) {
  const auto listener = [](const std::string& keys) { return "[[listener]]\nbind = \"0.0.0.0:1883\"\n" + keys; };
  EXPECT_THAT(check(listener("")), StartsWith("f:2:8: error: listener \"0.0.0.0:1883\" takes passwords and messages"));
  EXPECT_THAT(check(listener(kTls)), StartsWith("f:2:8: error: listener \"0.0.0.0:1883\" does not use TLS, although"));
  EXPECT_THAT(check(listener("tls = false\n" + kTls)), StartsWith("f:2:8: warning: "));
  EXPECT_EQ(check(listener("tls = true\n" + kTls)), "");
  const std::string rest = "tls_profile = \"strict\"\n" + kTls;
  EXPECT_EQ(check(listener("tls = true\n" + rest)), "");
  EXPECT_THAT(check(listener("tls = true\nallow_anonymous = true\n" + rest)),
              StartsWith("f:4:19: warning: listener \"0.0.0.0:1883\" accepts clients without credentials"));
  EXPECT_EQ(check(listener("tls = true\nallow_anonymous = true\nclient_certificate = \"required\"\n" + rest)), "");
  EXPECT_EQ(check("[[listener]]\nbind = \"127.0.0.1:1883\"\nallow_anonymous = true\n" + kTls), "");
}

TEST(Hazards, no_number_of_errors_of_safety_takes_the_settings_away) {
  std::string text = "[[listener]]\nbind = \"127.0.0.1:1883\"\n[broker.jwt]\nsecret = \"k\"\n";
  for (size_t i = 0; i < 2 * Diagnostics::kMax; ++i)
    text += "[[broker.acl]]\npermission = \"allow\"\ntopics = [\"a\"]\n";
  const Outcome outcome = parse(text, "host");
  EXPECT_TRUE(outcome.settings);
  EXPECT_EQ(outcome.errors(), Diagnostics::kMax);
  for (const Diagnostic& each : outcome.diagnostics) EXPECT_TRUE(each.unsafe) << each.message;
}

TEST(Hazards, a_far_acknowledgement_of_a_publish_is_warned_of) {
  EXPECT_THAT(check("[[listener]]\nbind = \"127.0.0.1:1883\"\n[[upstream]]\nname = \"u\"\naddresses = "
                    "[\"127.0.0.1:1\"]\n[[route]]\nname = \"r\"\ntopics = [\"#\"]\nto = [\"u\"]\nack = \"far\"\n"),
              StartsWith("f:10:7: warning: `ack = \"far\"` on a route with topics withholds PUBACK during an outage"));
}

TEST(Hazards, a_repeated_address_is_one_error) {
  for (const char* bind : {"127.0.0.1:1883", "localhost:1883", "127.0.0.1:0"}) {
    const std::string row = "[[listener]]\nbind = \"" + std::string(bind) + "\"\n";
    const Outcome outcome = parse(row + row, "host");
    EXPECT_EQ(outcome.errors(), 1u) << outcome.to_string("f");
    EXPECT_THAT(outcome.to_string("f"), StartsWith("f:4:8: error: a second listener"));
  }
}

TEST(Paths, system_directories_are_found_from_above_and_below) {
  EXPECT_EQ(system_directory("/var/log/x"), "/var/log");
  EXPECT_EQ(system_directory("/usr"), "/usr");
  EXPECT_NE(system_directory("/"), "");
  EXPECT_EQ(system_directory("/srv"), "");
  EXPECT_EQ(system_directory("etc"), "");
}

TEST(Paths, each_api_socket_has_its_own_mqtt_socket) {
  EXPECT_EQ(mqtt_socket("/run/posthouse/api.sock"), "/run/posthouse/mqtt.sock");
  EXPECT_EQ(mqtt_socket("/run/a.sock"), "/run/a.sock.mqtt");
  EXPECT_EQ(mqtt_socket("/run/my-api.sock"), "/run/my-api.sock.mqtt");
  EXPECT_EQ(mqtt_socket(""), "");
  EXPECT_EQ(mqtt_socket("api.sock"), "");
  EXPECT_EQ(mqtt_socket("/" + std::string(105, 'x')), "") << "longer than a socket's path may be";
}

}  // namespace
}  // namespace ph::settings
