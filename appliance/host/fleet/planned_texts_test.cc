#include "host/fleet/planned_texts.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "core/settings/old_names.h"
#include "core/settings/tree.h"
#include "host/revisions/revision_log.h"
#include "host/update/update_file.h"

namespace ph::host {
namespace {

/// A file of a plan, and the text of which its release has stored the digest.
struct Written {
  std::string file, keys;
};

/// `tables` begins with an empty line, and stands between [node] and [tls].
Written written(const std::string& tables) {
  return {"# From a plan of the fleet.\n\n[node]\nname = \"shop-1\"\nsite = \"berlin\"\n" + tables +
              "\n[tls]\nca = \"/ca.crt\"\n\n[log]\nlevel = \"info\"\n\n[fleet]\ntoken = \"abc\"\n\n[system]\n",
          "[node]\nsite = \"berlin\"\n" + tables + "\n[api]\n\n[log]\nlevel = \"info\"\n"};
}

/// Returns the header of a table below those of its outer tables, and one line.
std::string table_with(std::string_view path, std::string_view key, const std::string& value) {
  std::string out;
  for (const settings::TableInfo& table : settings::schema())
    if (path == table.path || path.starts_with(std::string(table.path) + ".")) out += "\n" + table.header() + "\n";
  return out + std::string(key) + " = " + value + "\n";
}

/// Returns a table for each key that this release writes otherwise than an earlier one.
std::vector<std::string> tables_with_old_keys() {
  std::vector<std::string> out;
  for (const settings::DeletedKey& key : settings::deleted_keys()) out.push_back(table_with(key.table, key.name, "1"));
  for (const settings::TableInfo& table : settings::schema())
    for (const settings::KeyInfo& key : table.keys) {
      if (!key.old.name.empty()) out.push_back(table_with(table.path, key.old.name, "1"));
      for (const auto& [before, now] : key.old.values)
        out.push_back(table_with(table.path, key.old.name, "\"" + std::string(before) + "\""));
    }
  return out;
}

/// The tables of [broker] follow [log].
Written placed(const std::string& tables) {
  if (!tables.starts_with("\n[broker]")) return written(tables);
  Written out = written("");
  out.file.insert(out.file.find("\n[fleet]"), tables);
  out.keys += tables;
  return out;
}

std::string replaced(std::string text, const std::string& from, const std::string& to) {
  return text.replace(text.find(from), from.size(), to);
}

const Written kWithOrigin = written("\n[[route]]\nname = \"all\"\nto = [\"datacenter\"]\norigin = true\n");

class PlannedTexts : public testing::Test {
 protected:
  PlannedTexts() { EXPECT_NE(::mkdtemp(root_.data()), nullptr); }
  ~PlannedTexts() override { std::filesystem::remove_all(root_); }

  std::string revisions() const { return root_ + "/revisions"; }
  PlannedConfig config(const std::string& text) const { return {.file = root_ + "/posthouse.toml", .text = text}; }

  void add_revision(const std::string& text, const std::string& version) const {
    auto log = RevisionLog::open(revisions(), 0s);
    ASSERT_TRUE(log && log->add(text, {.version = version, .origin = "fleet plan"}) && log->save());
  }
  /// Returns the state that a release without copies leaves after a plan.
  AgentState after_plan(const Written& plan, const std::string& version = "0.4.0") const {
    std::filesystem::remove_all(revisions());
    add_revision(plan.file, version);
    return {.base = update::sha256(plan.keys)};
  }
  bool is_edited(const std::string& text, AgentState& state) const {
    keep_planned_texts(config(text), state);
    return !has_planned_keys(config(text), state.base);
  }

  std::string root_ = std::filesystem::temp_directory_path() / "posthouse-texts-XXXXXX";
};

TEST_F(PlannedTexts, no_deleted_or_renamed_key_is_an_edit_or_hides_one) {
  const std::vector<std::string> all = tables_with_old_keys();
  ASSERT_GE(all.size(), 25U);
  for (const std::string& tables : all) {
    const Written plan = placed(tables);
    ASSERT_NE(config("").digest_of_keys(plan.file), update::sha256(plan.keys)) << plan.file;
    const std::string rewritten = settings::write_tree(settings::read_tree(plan.file));
    const std::string edit = replaced(plan.file, "berlin", "lisbon");
    for (const std::string& found : {plan.file, rewritten, edit}) {
      SCOPED_TRACE(found);
      AgentState state = after_plan(plan);
      add_revision(found, "0.5.0");  // as a plan with only new keys of the fleet does
      EXPECT_EQ(is_edited(found, state), found == edit);
      EXPECT_TRUE(is_edited(edit, state));
      EXPECT_FALSE(is_edited(plan.file, state));
    }
  }
}

TEST_F(PlannedTexts, another_value_of_a_renamed_key_is_an_edit) {
  for (const settings::TableInfo& table : settings::schema())
    for (const settings::KeyInfo& key : table.keys) {
      if (key.old.name.empty()) continue;
      AgentState state = after_plan(placed(table_with(table.path, key.old.name, "1")));
      for (const std::string_view name : {key.old.name, key.name})
        EXPECT_TRUE(is_edited(placed(table_with(table.path, name, "2")).file, state)) << name;
    }
}

/// Release 0.4.0 has moved `message_max`, and 0.3.0 has begun to hide the query of `jwks_url`.
TEST_F(PlannedTexts, the_order_and_the_secrets_of_earlier_releases_are_no_edit) {
  const auto plan = [](const std::string& password) {
    Written out = placed("\n[broker]\n\n[broker.jwt]\njwks_url = \"https://keys.example/?tenant=1\"\n");
    const std::string upstream =
        "\n[[upstream]]\nname = \"u\"\nbalance = \"hash\"\npassword = \"*\"\nmessage_max = 1\n";
    out.file.insert(out.file.find("\n[tls]"), replaced(upstream, "*", password));
    out.keys.insert(out.keys.find("\n[api]"), replaced(upstream, "*", "(secret)"));
    return out;
  };
  AgentState state = after_plan(plan("first"), "0.2.0");
  EXPECT_FALSE(is_edited(plan("first").file, state));
  EXPECT_FALSE(is_edited(plan("second").file, state)) << "secrets are local";
}

TEST_F(PlannedTexts, each_digest_of_an_earlier_release_becomes_that_of_the_release_of_a_rollback) {
  const std::string of_050 = update::sha256(replaced(kWithOrigin.keys, "origin = true\n", ""));
  AgentState state = after_plan(kWithOrigin);
  add_revision(kWithOrigin.file, "0.5.0");
  state.previous.base = state.narrowed = state.base;
  EXPECT_EQ(keep_planned_texts(config(written("").file), state), Digests::renewed);
  EXPECT_EQ((std::vector{state.base, state.narrowed, state.previous.base}), std::vector(3, of_050));
  EXPECT_EQ(keep_planned_texts(config(written("").file), state), Digests::unchanged);
}

/// `origin` stands for a key that a release after 0.5.0 deletes.
TEST_F(PlannedTexts, a_digest_of_the_release_of_a_rollback_stays) {
  AgentState state = after_plan(kWithOrigin, "0.5.0");
  EXPECT_FALSE(is_edited(kWithOrigin.file, state));
  EXPECT_EQ(state.base, update::sha256(kWithOrigin.keys));
}

TEST_F(PlannedTexts, with_its_copy_a_digest_needs_neither_a_revision_nor_a_known_form) {
  AgentState state{.base = config("").digest_of_keys(kWithOrigin.file)};
  std::filesystem::create_directory(revisions());
  ASSERT_EQ(keep_planned_texts(config(kWithOrigin.file), state), Digests::unchanged);
  std::filesystem::rename(revisions() + "/plan-" + state.base, revisions() + "/plan-other");
  state.base = "other";
  EXPECT_FALSE(is_edited("# a note\n" + replaced(kWithOrigin.file, "origin = true\n", ""), state));
  EXPECT_TRUE(is_edited(replaced(kWithOrigin.file, "datacenter", "files"), state));
}

TEST_F(PlannedTexts, without_its_revision_only_the_unchanged_file_proves_a_digest) {
  AgentState state = after_plan(kWithOrigin);
  std::filesystem::remove(revisions() + "/1.toml");
  EXPECT_TRUE(is_edited(replaced(kWithOrigin.file, "berlin", "lisbon"), state));
  EXPECT_FALSE(is_edited(kWithOrigin.file, state));
}

TEST_F(PlannedTexts, only_the_copies_that_the_state_names_stay) {
  after_plan(kWithOrigin);
  for (const char* name : {"plan", "plan-a", "plan-b", "plan-c", "plan-d"}) std::ofstream(revisions() + "/" + name);
  remove_unused_texts(config("").file, {.base = "a", .previous = {.base = "b"}, .narrowed = "c"});
  for (const char* name : {"1.toml", "plan", "plan-a", "plan-b", "plan-c"})
    EXPECT_TRUE(std::filesystem::exists(revisions() + "/" + name)) << name;
  EXPECT_FALSE(std::filesystem::exists(revisions() + "/plan-d"));
}

}  // namespace
}  // namespace ph::host
