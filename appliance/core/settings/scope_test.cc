#include "core/settings/scope.h"

#include <gtest/gtest.h>

#include "core/settings/tree.h"

namespace ph::settings {
namespace {

void expect_merge(std::string_view file, std::string_view cluster, std::string_view expected) {
  EXPECT_EQ(with_cluster_keys(file, cluster), write_tree(read_tree(expected)));
}

TEST(Scope, each_path_and_bind_address_is_a_node_key) {
  for (const TableInfo& table : schema())
    for (const KeyInfo& key : table.keys) {
      const std::string name = full_name(table.path, key.name), value = key.fallback + key.example;
      const bool local = value.starts_with("\"/") || value.starts_with("\"0.0.0.0:") || key.name.ends_with("bind");
      EXPECT_TRUE(!local || is_node_key(name) || name == "listener.path") << name;
    }
  EXPECT_FALSE(is_node_key("upstream.keep_alive"));
  EXPECT_FALSE(is_node_key("cluster.ack_policy"));
}

TEST(Scope, the_file_gives_node_keys_and_the_cluster_all_others) {
  expect_merge("node.name = 'b'\nbroker = { workers = 2, qos_max = 1, authn.password_file = '/p' }",
               cluster_keys("node.name = 'a'\nbroker = { workers = 8, inflight_max = 5 }"),
               "node.name = 'b'\nbroker = { workers = 2, inflight_max = 5, authn.password_file = '/p' }");
}

TEST(Scope, the_cluster_cannot_name_files_of_a_node) {
  expect_merge("",
               "agent.dir = '/etc'\nsystem.admin_keys = ['k']\nupstream = [{ name = 'u', token.file = '/etc/shadow' }]",
               "upstream = [{ name = 'u' }]");
}

TEST(Scope, the_file_decides_which_listeners_exist) {
  expect_merge("listener = [{ name = 'a', bind = ':1', psk = true }, { name = 'own', bind = ':2', psk = true }]",
               "listener = [{ name = 'other' }, { name = 'a', bind = ':9', tls = true }]",
               "listener = [{ name = 'a', bind = ':1', tls = true }, { name = 'own', bind = ':2', psk = true }]");
}

TEST(Scope, the_cluster_decides_which_upstreams_and_login_methods_exist) {
  expect_merge("upstream = [{ name = 'old', ca = '/o' }, { name = 'u', ca = '/u' }]\nbroker.jwt.secret_file = '/s'",
               "upstream = [{ name = 'u', qos = 1 }]", "upstream = [{ name = 'u', qos = 1, ca = '/u' }]");
}

TEST(Scope, a_change_keeps_the_tables_that_only_other_nodes_have) {
  EXPECT_EQ(cluster_keys("listener = [{ name = 'a' }]",
                         "listener = [{ name = 'a', tls = true }, { name = 'b', tls = true }]\nreceiver.tls = true"),
            cluster_keys("listener = [{ name = 'a' }, { name = 'b', tls = true }]\nreceiver.tls = true"));
}

}  // namespace
}  // namespace ph::settings
