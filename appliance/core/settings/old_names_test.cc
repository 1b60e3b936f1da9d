#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/settings/difference.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"

namespace ph::settings {
namespace {

const std::string kStart =
    "[receiver]\nlink = \"127.0.0.1:3706\"\n[[listener]]\nbind = \"127.0.0.1:1883\"\n[[upstream]]\nname = \"u\"\n"
    "addresses = [\"127.0.0.1:1\"]\n[[route]]\nname = \"rest\"\nto = [\"u\"]\n";

std::string route(const std::string& keys) {
  return kStart + "[[route]]\nname = \"r\"\ntopics = [\"#\"]\nto = [\"u\"]\n" + keys;
}

TEST(OldNames, are_valid_with_a_warning) {
  const Outcome outcome = parse(route("when = \"subscribed\"\nspool = { max = \"2GiB\", keep = \"1d\" }\n"), "host");
  EXPECT_EQ(outcome.to_string("f"),
            "f:15:1: warning: `when` is the old name of `forward`; write `forward`\n"
            "f:16:11: warning: `max` is the old name of `size_max`; write `size_max`\n"
            "f:16:25: warning: `keep` is the old name of `expire_after`; write `expire_after`\n");
  ASSERT_TRUE(outcome.settings);
  const Route& r = outcome.settings->routes[1];
  EXPECT_EQ(r.forward, Forward::subscribed);
  EXPECT_EQ(r.spool.size_max, 2_GiB);
  EXPECT_EQ(r.spool.expire_after, Duration(std::chrono::hours(24)));
}

TEST(OldNames, translate_old_values) {
  const Outcome outcome = parse(route("when = \"always\"\n"), "host");
  ASSERT_TRUE(outcome.settings) << outcome.to_string("f");
  EXPECT_EQ(outcome.settings->routes[1].forward, Forward::all);
  EXPECT_THAT(parse(route("forward = \"always\"\n"), "host").to_string("f"), testing::HasSubstr("f:15:11: error: "));
}

TEST(OldNames, beside_the_new_name_are_one_error) {
  for (const char* keys : {"when = \"always\"\nforward = \"all\"\n", "forward = \"all\"\nwhen = \"always\"\n"}) {
    const Outcome outcome = parse(route(keys), "host");
    ASSERT_EQ(outcome.diagnostics.size(), 1U) << outcome.to_string("f");
    EXPECT_THAT(outcome.diagnostics[0].message,
                testing::StartsWith("`when` is the old name of `forward`, which is at line 1"));
  }
}

/// Sets each renamed key by its old name to the default or the example of the new one.
TEST(OldNames, of_every_key_are_read) {
  size_t renamed = 0;
  for (const TableInfo& table : schema())
    for (const KeyInfo& key : table.keys) {
      if (key.old.name.empty()) continue;
      ++renamed;
      std::string headers;  // of the outer tables
      for (size_t dot = table.path.find('.'); dot != table.path.npos; dot = table.path.find('.', dot + 1))
        for (const TableInfo& outer : schema())
          if (outer.path == table.path.substr(0, dot)) headers += outer.header() + "\n";
      const std::string value = key.fallback.empty() ? key.example : key.fallback;
      const auto text = [&](std::string_view name) {
        return headers + table.header() + "\n" + std::string(name) + " = " + value + "\n";
      };
      const std::string old_text = text(key.old.name);
      EXPECT_THAT(parse(old_text, "host").to_string("f"),
                  testing::HasSubstr("is the old name of `" + std::string(key.name)));
      EXPECT_THAT(parse(old_text, "host").to_string("f"), testing::Not(testing::HasSubstr("unknown key"))) << old_text;
      EXPECT_THAT(differences(old_text, text(key.name)), testing::IsEmpty()) << "no change of the configuration";
      for (const KeyInfo& other : table.keys) EXPECT_NE(other.name, key.old.name) << "the old name has another meaning";
    }
  EXPECT_EQ(renamed, 17U);
}

}  // namespace
}  // namespace ph::settings
