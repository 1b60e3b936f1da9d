#include "io/config_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "io/clock.h"
#include "io/tls/pki.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

settings::Checked config_check(const std::string& path) {
  const auto outcome = checked_config(path);
  if (!outcome) return {2, outcome.error().to_string() + "\n"};
  return settings::to_checked(*outcome, path);
}

TEST(ConfigFile, check_says_what_is_wrong_and_exits_with_2) {
  const std::string folder = testing::TempDir() + "config_file." + std::to_string(getpid());
  std::filesystem::create_directories(folder);
  const std::string path = folder + "/a.toml";
  std::ofstream(path) << "[node]\nname = 1\n[broker]\nworkers = \"1\"\n";
  const settings::Checked bad = config_check(path);
  EXPECT_EQ(bad.exit_code, 2);
  EXPECT_THAT(bad.text, testing::HasSubstr(path + ":2:8: error: "));
  EXPECT_THAT(bad.text, testing::HasSubstr(path + ": 2 errors\n"));

  std::ofstream(path) << "[[listener]]\nbind = \"127.0.0.1:1883\"\n";
  EXPECT_EQ(config_check(path).exit_code, 0);
  const auto loaded = load_config(path);
  ASSERT_TRUE(loaded && loaded->settings);
  EXPECT_EQ(loaded->settings->node.name, host_name());

  EXPECT_EQ(config_check(folder).exit_code, 2);
  EXPECT_EQ(config_check(folder + "/none.toml").exit_code, 2);
  std::filesystem::remove_all(folder);
}

/// `config check` of a node with a link port and a certificate for `certified` that is valid for `life`.
std::string checked_with_certificate(const TemporaryDirectory& dir, const std::string& certified,
                                     std::chrono::days life, const std::string& component) {
  const std::string pki = dir / certified + std::to_string(life.count());
  const WallTime now = wall_now();
  EXPECT_TRUE(pki_init(pki));
  EXPECT_TRUE(pki_issue(pki, {certified, {}, {}}, {now - std::chrono::days(1), now + life}));
  write_file(dir / "a.toml", "[node]\nname = \"edge-1\"\ndata_dir = \"" + (dir / "data") + "\"\n[tls]\nca = \"" + pki +
                                 "/ca.crt\"\ncert = \"" + pki + "/" + certified + ".crt\"\nkey = \"" + pki + "/" +
                                 certified + ".key\"\n" + component);
  return config_check(dir / "a.toml").text;
}

TEST(ConfigFile, a_node_has_the_name_of_its_certificate_and_a_warning_before_that_expires) {
  const TemporaryDirectory dir;
  const std::string link = "[receiver]\nlink = \"127.0.0.1:3706\"\ndir = \"" + (dir / "events") +
                           "\"\n[[route]]\nname = \"r\"\nto = [\"files\"]\n";
  const std::string mqtt = "[[listener]]\nbind = \"127.0.0.1:8883\"\ntls = true\n";
  using testing::HasSubstr;
  using testing::Not;
  const std::chrono::days long_life(100), short_life(29);
  const std::string good = checked_with_certificate(dir, "edge-1", long_life, link);
  EXPECT_THAT(good, Not(HasSubstr("certificate"))) << good;
  EXPECT_THAT(checked_with_certificate(dir, "edge-2", long_life, link),
              AllOf(HasSubstr("a.toml:6:8: error: "), HasSubstr("for \"edge-2\", but `node.name` is \"edge-1\"")));
  EXPECT_THAT(checked_with_certificate(dir, "mqtt.example", long_life, mqtt), Not(HasSubstr("certificate")))
      << "MQTT clients compare the certificate with the address that they use";
  EXPECT_THAT(checked_with_certificate(dir, "edge-1", short_life, link),
              AllOf(HasSubstr("a.toml:6:8: warning: "), HasSubstr("the certificate expires on 20")));
}

}  // namespace
}  // namespace ph::io
