#include "core/settings/secrets.h"

#include <gtest/gtest.h>

#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr std::string_view kWithSecrets = R"(
# formerly XX0
system.proxy = "http://user:XX1@proxy:3128"
[[upstream]]
name = "u"
protocol = "http"
addresses = ["https://a/?key=XX2", { address = "https://a/?key=XX3", weight = 2 }]
password = "XX4"
token = "XX5"
headers = ["Key: XX6"]
[broker]
jwt.secret = "XX7"
http.url = "https://b/?XX8"
user = [{ username = "a", password_hash = "XX9" }, { username = "b", password_hash = "XX10" }]
psk_identity = [{ identity = "i", key = "XX11" }]
)";

std::string restored_text(std::string_view edited, size_t errors) {
  Value root = read_tree(edited);
  Diagnostics diagnostics;
  restore_secrets(root, read_tree(kWithSecrets), diagnostics);
  EXPECT_EQ(diagnostics.errors(), errors);
  return write_tree(root);
}

TEST(Secrets, are_hidden_and_return) {
  const std::string visible = without_secrets(kWithSecrets);
  EXPECT_FALSE(visible.contains("XX")) << visible;
  EXPECT_EQ(restored_text(visible, 0), write_tree(read_tree(kWithSecrets)));
}

TEST(Secrets, follow_the_name_of_their_row) {
  EXPECT_TRUE(restored_text("broker.user = [{ username = 'b', password_hash = '(secret)' }]", 0).contains("XX10"));
  EXPECT_FALSE(restored_text("broker.user = [{ username = 'c', password_hash = '(secret)' }]", 1).contains("XX"));
}

TEST(Secrets, do_not_go_to_another_server) {
  EXPECT_FALSE(
      restored_text("upstream = [{ name = 'u', addresses = ['https://x/'], token = '(secret)' }]", 1).contains("XX"));
  EXPECT_FALSE(restored_text("broker.http.url = 'https://x/?(secret)'", 1).contains("XX"));
}

TEST(Secrets, do_not_return_to_values_that_an_error_would_quote) {
  const auto with = [](std::string_view from, std::string_view to) {
    std::string text = without_secrets(kWithSecrets);
    return text.replace(text.find(from), from.size(), to);
  };
  EXPECT_FALSE(restored_text(with("[\"Key: (secret)\"]", "'Key: (secret)'"), 1).contains("XX6"));
  EXPECT_FALSE(restored_text(with("\"http\"", "['http']"), 5).contains("XX2"));
}

TEST(Secrets, of_a_url_end_before_its_host) {
  EXPECT_TRUE(without_secrets("broker.http.url = 'https://host/a@b'").contains("host/a@b"));
  Settings running;
  running.system.emplace().proxy = "http://user:XX@proxy:1";
  EXPECT_TRUE(write_settings(running).contains("http://(secret)@proxy:1"));
}

TEST(Secrets, include_the_query_of_a_key_set) {
  EXPECT_TRUE(without_secrets("broker.jwt.jwks_url = 'https://host/keys?token=XX'").contains("keys?(secret)"));
  Settings running;
  running.broker.access.jwt.emplace().jwks_url = "https://host/keys?token=XX";
  EXPECT_TRUE(write_settings(running).contains("keys?(secret)"));
}

TEST(Secrets, include_each_key_that_a_running_node_hides) {
  for (const TableInfo& table : schema())
    for (const KeyInfo& key : table.keys) {
      const std::string text = table.header() + "\n" + std::string(key.name) + " = " + key.example;
      Settings read;
      Diagnostics ignored;
      if (!key.example.empty()) read_settings(read_tree(text), read, ignored);
      const bool hidden = write_settings(read).contains("\n" + std::string(key.name) + " = \"(secret)");
      EXPECT_TRUE(!hidden || without_secrets(text).contains(kSecretMark)) << text;
    }
}

}  // namespace
}  // namespace ph::settings
