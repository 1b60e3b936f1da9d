#include "host/revisions/version_change.h"

#include <gtest/gtest.h>

#include "core/settings/scope.h"

namespace ph::host {
namespace {

// The rows use keys that exist, so that the configurations are valid.
constexpr Feature kLaterFeatures[] = {
    {.name = "debugging", .since = "2.0", .key = "log.level", .value = "debug"},
    {.name = "mountpoints", .since = "3.0", .key = "listener.mountpoint", .restricts_access = true},
    {.name = "tokens", .since = "3.0", .key = "listener.authn", .value = "jwt"},
    {.name = "quarantine", .since = "10.0", .restricts_access = true},
    {.name = "statistics", .since = "10.0"},
};
constexpr const char* kPlainListener = "[[listener]]\nname = \"a\"\nbind = \"127.0.0.1:1883\"\n";
constexpr const char* kDebugLevel = "[log]\nlevel = \"debug\"\n";
constexpr const char* kDenyRule = "[[broker.acl]]\npermission = \"deny\"\ntopics = [\"secret/#\"]\n";

std::string with_listener(const std::string& rest) {
  return kPlainListener + rest;
}

std::string member(const HelperAnswer& answer, std::string_view name) {
  return boost::json::serialize(answer.document.at(name));
}

TEST(Features, finds_keys_and_values_in_each_row) {
  const auto count = [](const std::string& text, std::string_view version) {
    return unreadable_features(with_listener(text), version, kLaterFeatures).size();
  };
  EXPECT_EQ(count("[log]\nlevel = \"warn\"\n", "1.0"), 0U);
  EXPECT_EQ(count(kDebugLevel, "1.0"), 1U);
  EXPECT_EQ(count(kDebugLevel, "2.0"), 0U);
  EXPECT_EQ(count("[[listener]]\nmountpoint = \"t/\"\n", "2.0"), 1U);
  EXPECT_EQ(count("[[listener]]\nmountpoint = \"t/\"\n", "10.0"), 0U);
  EXPECT_EQ(count("authn = [\"users\"]\n", "2.0"), 0U);
  EXPECT_EQ(count("authn = [\"users\", \"jwt\"]\n", "2.0"), 1U);
}

TEST(Features, a_configuration_is_readable_from_its_newest_feature) {
  EXPECT_EQ(readable_from(kPlainListener, "4.0", kLaterFeatures), level_name(kPreviousLevel));
  EXPECT_EQ(readable_from(with_listener(kDebugLevel), "4.0", kLaterFeatures), "2.0");
  EXPECT_EQ(readable_from(with_listener("mountpoint = \"t/\"\n") + kDebugLevel, "4.0", kLaterFeatures), "3.0");
  EXPECT_EQ(readable_from(with_listener("unknown = 1\n"), "4.0", kLaterFeatures), "4.0");
}

TEST(VersionChange, has_no_effect_if_the_version_has_all_features) {
  const std::string file = with_listener(kDebugLevel);
  const HelperAnswer answer = effects_of({"10.0", file, 2, file, {}}, kLaterFeatures);
  EXPECT_EQ(answer.exit, 0);
  EXPECT_EQ(answer.text, "");
}

TEST(VersionChange, lists_restricting_features_with_and_without_a_key) {
  const HelperAnswer answer =
      effects_of({"2.0", with_listener("mountpoint = \"t/\"\n"), 1, kPlainListener, {}}, kLaterFeatures);
  EXPECT_EQ(member(answer, "features"),
            R"([{"name":"mountpoints","since":"3.0","key":"listener.mountpoint","restricts_access":true}])");
  EXPECT_EQ(member(answer, "restrictions"),
            R"(["mountpoints","quarantine, if in use","the changes of listener \"a\""])");
}

TEST(VersionChange, all_stored_cluster_keys_end_with_an_unreadable_one) {
  const config::Overlay overlay{settings::cluster_keys(with_listener(kDebugLevel) + kDenyRule), {}};
  const Features debugging(kLaterFeatures, 1);
  const HelperAnswer answer = effects_of({"1.0", kPlainListener, 1, kPlainListener, overlay}, debugging);
  EXPECT_EQ(answer.exit, 0);
  EXPECT_TRUE(answer.text.contains("debugging (log.level, since 2.0)")) << answer.text;
  EXPECT_EQ(member(answer, "restrictions"), R"(["the changes of broker.acl"])");
  EXPECT_EQ(effects_of({"2.0", kPlainListener, 1, kPlainListener, overlay}, debugging).text, "");
}

}  // namespace
}  // namespace ph::host
