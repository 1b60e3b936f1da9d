#include "core/settings/credentials.h"

#include <gtest/gtest.h>

#include "core/settings/tree.h"

namespace ph::settings {
namespace {

TEST(Credentials, a_rollback_admits_nothing_that_was_removed) {
  struct Case {
    const char *earlier, *present, *expected;  // null: as `present`
  };
  const Case cases[] = {
      {"broker.user = [{username = 'a'}]", "", "broker.user = [{username = 'a', disabled = true}]"},
      {"broker.user = [{username = 'a'}]", "broker.user = [{username = 'a', realm = 'r'}]",
       "broker.user = [{username = 'a', disabled = true}]"},
      {"broker.user = [{username = 'a'}]", "broker.user = [{username = 'a', disabled = true}]", nullptr},
      {"broker.user = [{username = 'a', password_hash = '1'}]", "broker.user = [{username = 'a', password_hash = '2'}]",
       nullptr},
      {"broker.psk_identity = [{identity = 'a'}, {identity = 'b'}]", "broker.psk_identity = [{identity = 'b'}]",
       nullptr},
      {"broker.jwt.secret = '1'", "broker.jwt.public_key_file = '/k'", nullptr},
      {"broker.authn.password_file = '/1'", "broker.authn.password_file = '/2'", nullptr},
      {"input = [{name = 'i', token = [{name = 'a'}]}]", "input = [{name = 'i', token = [{name = 'b'}]}]", nullptr},
      {"input = [{name = 'i', token = [{name = 'a'}]}]", "", nullptr},
      {"system.admin_keys = ['a', 'b']", "system.admin_keys = ['b', 'c']", nullptr},
      {"system.consumer = [{name = 'c', keys = ['a']}]", "[system]", nullptr},
      {"fleet.keys = ['a']", "fleet.keys = ['b']", nullptr},
      {"tls = {ca = '/a'}", "tls = {ca = '/a', crl = '/l'}", nullptr},
      {"listener = [{bind = ':1', client_certificate = 'required'}]",
       "listener = [{bind = ':1', client_certificate = 'required', crl = '/l'}]", nullptr}};
  for (const Case& c : cases)
    EXPECT_EQ(keep_removals(c.earlier, c.present).text, write_tree(read_tree(c.expected ? c.expected : c.present)))
        << c.earlier;
}

TEST(Credentials, a_rollback_undoes_additions_and_keeps_the_text) {
  const std::string earlier = "# comment\nsystem.admin_keys = ['a']\ntls.ca = '/a'\n";
  const auto result = keep_removals(
      earlier, "system.admin_keys = ['a', 'b']\nbroker.user = [{username = 'a'}]\ntls = {ca = '/b', crl = '/l'}");
  EXPECT_EQ(result.text, earlier);
  EXPECT_TRUE(result.kept.empty());
}

TEST(Credentials, an_admin_key_is_removed_in_any_spelling) {
  const auto without = [](const std::string& keys) {
    return without_admin_keys("[system]\nadmin_keys = " + keys, [](std::string_view key) { return key == "key 1"; });
  };
  EXPECT_EQ(without("['key 1', 'key 2'] # staff\n"), "[system]\nadmin_keys = [ 'key 2'] # staff\n");
  for (const char* keys : {R"(["key\u00201", "key 12"])", "['key 12', 'key 1']", "['''key 1'''\n,'key 12']"})
    EXPECT_EQ(without(keys), "[system]\nadmin_keys = [\"key 12\"]\n") << keys;
}

}  // namespace
}  // namespace ph::settings
