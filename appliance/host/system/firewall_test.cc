// The ruleset as text, and its effect in a network namespace of its own with the real nft.
#include "host/system/firewall.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <unistd.h>

#include <functional>
#include <thread>

#include "core/settings/parse.h"
#include "host/helper/command.h"

namespace ph::host {
namespace {

using testing::HasSubstr;
using testing::Not;

std::string ruleset_of(const std::string& text) {
  const settings::Outcome outcome = settings::parse(text, "posthouse");
  EXPECT_TRUE(outcome.settings) << outcome.to_string("f");
  settings::Settings settings = outcome.settings.value_or(settings::Settings{});
  settings.api.bind = "[2001:db8::1]:18083";
  return firewall_ruleset(settings);
}

constexpr const char* kOpenConfiguration = R"(
[receiver]
link = "[::]:3706"
insecure_plain = true
lsd = "192.0.2.10:3701"
dir = "/var/lib/posthouse/events"
[[route]]
name = "all"
to = ["files"]
[[listener]]
name = "near"
bind = "127.0.0.1:1882"
[[listener]]
name = "far"
bind = "*:1883"
[[listener]]
name = "named"
bind = "gw.example.net:8883"
)";

TEST(Firewall, opens_the_ports_of_a_cluster_to_all_if_a_peer_has_a_host_name) {
  EXPECT_THAT(ruleset_of("[[listener]]\nbind = '127.0.0.1:1883'\n[tls]\nca = '/ca'\ncert = '/crt'\nkey = "
                         "'/key'\n[cluster]\npeers = ['b']\n"),
              HasSubstr("    tcp dport 4370 accept comment \"cluster metadata\"\n"
                        "    tcp dport 5370 accept comment \"cluster messages\"\n"));
}

TEST(Firewall, opens_the_ports_of_a_cluster_to_its_members) {
  using members::Role;
  settings::Settings settings;
  settings.cluster.seeds = {"a@10.0.0.1", "b@10.0.0.2"};
  EXPECT_THAT(firewall_ruleset(settings), HasSubstr("    ip saddr { 10.0.0.1, 10.0.0.2 } tcp dport 4370 accept"));
  EXPECT_THAT(firewall_ruleset(settings), Not(testing::ContainsRegex("[56]370 accept")));
  members::Record record{.phase = members::Phase::member};
  record.roster.members = {{.name = "a", .address = {"10.0.0.1"}, .ticket = 1},
                           {.name = "r", .role = Role::replicant, .address = {"fd00::9"}}};
  record.roster.former_hosts = {"10.0.0.7"};
  const std::string for_members =
      "    ip saddr { 10.0.0.1 } tcp dport 5370 accept comment \"cluster messages\"\n"
      "    ip6 saddr { fd00::9 } tcp dport 5370 accept comment \"cluster messages\"\n"
      "    ip saddr { 10.0.0.1 } tcp dport 6370 accept comment \"cluster etcd\"\n  }";
  EXPECT_THAT(
      firewall_ruleset(settings, record),
      HasSubstr("    ip saddr { 10.0.0.1, 10.0.0.2, 10.0.0.7 } tcp dport 4370 accept comment \"cluster metadata\"\n"
                "    ip6 saddr { fd00::9 } tcp dport 4370 accept comment \"cluster metadata\"\n" +
                for_members));
  record.roster.invitations.push_back({"r-*", Role::replicant});
  EXPECT_THAT(firewall_ruleset(settings, record),
              HasSubstr("    tcp dport 4370 accept comment \"cluster metadata\"\n" + for_members));
}

TEST(Firewall, opens_the_ports_of_the_listeners_that_other_machines_use) {
  EXPECT_EQ(ruleset_of(kOpenConfiguration), R"(table inet posthouse
delete table inet posthouse
table inet posthouse {
  chain untracked_in {
    type filter hook prerouting priority raw; policy accept;
    tcp dport { 1883, 3701, 3706, 8883, 18083 } notrack
  }
  chain untracked_out {
    type filter hook output priority raw; policy accept;
    tcp sport { 1883, 3701, 3706, 8883, 18083 } notrack
  }
  chain input {
    type filter hook input priority filter; policy drop;
    ct state established,related accept
    iifname "lo" accept
    meta l4proto { icmp, icmpv6 } accept
    udp dport { 68, 546 } accept comment "DHCP"
    tcp dport 22 accept comment "SSH"
    tcp dport 1883 accept comment "listener"
    tcp dport 8883 accept comment "listener"
    tcp dport 3706 accept comment "link"
    ip daddr 192.0.2.10 tcp dport 3701 accept comment "LSD"
    ip6 daddr 2001:db8::1 tcp dport 18083 accept comment "API"
  }
  chain forward {
    type filter hook forward priority filter; policy drop;
  }
}
table inet posthouse_closed
delete table inet posthouse_closed
)");
}

/// Runs `body` on a thread with its own network, which ends with the thread.
bool in_own_network(const std::function<void()>& body) {
  bool isolated = false;
  std::thread([&] {
    isolated = ::unshare(CLONE_NEWNET) == 0;
    if (isolated) body();
  }).join();
  return isolated;
}

std::string loaded_tables() {
  return run_checked({"nft", "list", "ruleset"}).value_or("nft failed");
}

TEST(Firewall, opens_each_transport_of_an_input) {
  const std::string ruleset = ruleset_of(R"(
input = [{ name = "a", protocol = "syslog", bind = "*:514", insecure_plain = true },
         { name = "b", protocol = "syslog", bind = "192.0.2.1:515", insecure_plain = true, transport = "udp" },
         { name = "c", protocol = "http", bind = "*:8080", insecure_plain = true, allow_anonymous = true }]
receiver = { dir = "/var/lib/posthouse/events" }
route = [{ name = "all", to = ["files"] }]
)");
  EXPECT_THAT(ruleset, HasSubstr("    tcp dport 514 accept comment \"syslog\"\n"
                                 "    udp dport 514 accept comment \"syslog\"\n"
                                 "    ip daddr 192.0.2.1 udp dport 515 accept comment \"syslog\"\n"
                                 "    tcp dport 8080 accept comment \"http\"\n"));
  const bool ran = in_own_network([&] {
    EXPECT_TRUE(load_firewall(ruleset));
    EXPECT_THAT(loaded_tables(), HasSubstr("udp dport { 514, 515 } notrack"));
  });
  if (!ran) GTEST_SKIP() << "needs root, for a network namespace";
}

TEST(Firewall, stays_closed_if_a_ruleset_does_not_load) {
  if (!run_command({"nft", "--version"})) GTEST_SKIP() << "no nft";
  const bool ran = in_own_network([] {
    // At boot there is no previous ruleset.
    const auto first = load_firewall("table inet posthouse { chain input { nonsense } }");
    ASSERT_FALSE(first);
    EXPECT_TRUE(first.error().closed);
    EXPECT_THAT(first.error().error.detail, HasSubstr("nonsense"));
    EXPECT_THAT(loaded_tables(), HasSubstr("table inet posthouse_closed"));
    EXPECT_THAT(loaded_tables(), HasSubstr("policy drop"));

    const auto complete = load_firewall(ruleset_of(kOpenConfiguration));
    ASSERT_TRUE(complete) << complete.error().error.to_string();
    const std::string before = loaded_tables();
    EXPECT_THAT(before, HasSubstr("tcp dport 1883 accept"));
    EXPECT_THAT(before, Not(HasSubstr("posthouse_closed")));

    // Later, the previous one stays as a whole.
    const auto last = load_firewall("delete table inet posthouse\ntable inet posthouse { nonsense }");
    ASSERT_FALSE(last);
    EXPECT_TRUE(last.error().closed);
    EXPECT_EQ(loaded_tables(), before);
  });
  if (!ran) GTEST_SKIP() << "needs root, for a network namespace";
}

}  // namespace
}  // namespace ph::host
