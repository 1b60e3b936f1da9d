#include "core/settings/cluster.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/settings/difference.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"

namespace ph::settings {
namespace {

Outcome parse_cluster(const std::string& keys) {
  return parse(
      "[[listener]]\nbind = '127.0.0.1:1883'\n[tls]\nca = '/ca'\ncert = '/crt'\nkey = '/key'\n[cluster]\n" + keys, "a");
}

TEST(ClusterSettings, names_and_ports_have_defaults) {
  EXPECT_EQ(parse_cluster_peer("c.example.org")->name, "c.example.org");
  EXPECT_EQ(parse_cluster_peer("b@[::1]")->address, (HostPort{"::1", 4370}));
  EXPECT_EQ(parse_cluster_peer("b@10.0.0.2:7")->address, (HostPort{"10.0.0.2", 7}));
  EXPECT_EQ(Cluster{}.messages_address(), "0.0.0.0:5370");
  EXPECT_EQ(Cluster{.bind = "[::]:0"}.messages_address(), "[::]:0");
  EXPECT_EQ(Cluster{}.store_address(), "0.0.0.0:6370");
  EXPECT_EQ(parse_cluster_dns("cores.example.org")->port, 4370);
  EXPECT_EQ(parse_cluster_dns("_posthouse._tcp.example.org")->certificate, "example.org");
}

TEST(ClusterSettings, errors_name_the_mistake) {
  std::string many = "peers = ['a'";
  for (int i = 0; i < 63; ++i) many += ", 'n" + std::to_string(i) + "'";
  EXPECT_TRUE(parse_cluster(many + "]").settings);
  const std::pair<std::string, const char*> cases[] = {
      {many + ", 'z']", "at most 64 nodes"},
      {"peers = ['10.0.0.2']", "needs the name of its node: \"NAME@10.0.0.2\""},
      {"peers = ['@b']", "`NAME in cluster.peers` is \"\""},
      {"peers = ['b:0']", "port 0 cannot be connected to"},
      {"peers = ['b@x', 'b@y']", "a second peer \"b\""},
      {"peers = ['b@x', 'c@x:4370']", "a second peer at \"x:4370\""},
      {"peers = ['b']\nbind = ':65000'", "set `messages_bind`"},
      {"peers = ['b']\n[[listener]]\nbind = '127.0.0.1:5370'", "cannot listen together with"},
      {"peers = ['b']\n[broker]\nworkers = 64", "at most 63 workers"},
      {"seeds = ['a']\nrole = 'replicant'", "this node is a replicant"},
      {"dns = '10.0.0.1'", "neither HOST[:PORT] nor"},
      {"role = 'core'\nadvertise = 'a:1'", "without a port"},
      {"role = 'core'\nbind = ':64000'", "set `cluster.store.bind`"},
      {"role = 'core'\nstore.heartbeat_interval = '1s'", "at least five times"},
      {"role = 'core'\nstore.endpoints = ['https://x', 'http://y']", "both http and https"},
  };
  for (const auto& [keys, error] : cases) {
    const Outcome outcome = parse_cluster(keys);
    EXPECT_EQ(outcome.errors(), 1u) << keys;
    EXPECT_THAT(outcome.to_string("f"), testing::HasSubstr(error));
  }
  EXPECT_THAT(parse("[cluster]\npeers = ['b']", "a").to_string("f"), testing::HasSubstr("a cluster needs a [tls]"));
}

TEST(ClusterSettings, a_reload_changes_only_the_policy) {
  const Settings running = parse_cluster("").settings.value();
  Settings fresh = parse_cluster("peers = ['b']\nack_policy = 'local'").settings.value();
  EXPECT_THAT(restart_keys(write_settings(running), fresh), testing::ElementsAre("cluster.peers"));
  keep_fixed(running, fresh);
  EXPECT_FALSE(fresh.cluster.enabled());
  EXPECT_EQ(fresh.cluster.ack_policy, AckPolicy::local);
}

}  // namespace
}  // namespace ph::settings
