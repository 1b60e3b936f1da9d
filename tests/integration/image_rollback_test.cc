// `posthouse image rollback` with a disk image and real revisions: version 0.6.0 runs, and 0.5.0 is in the other slot.
// test_old_version_config.py checks that the program of 0.5.0 chooses the same revisions.
#include "core/agent/records.h"
#include "host/revisions/config_change.h"
#include "host/update/actions.h"
#include "host/update/boot_files.h"
#include "host/update/client.h"
#include "host/update/health.h"
#include "io/level_store.h"
#include "support/test_machine.h"

namespace ph::update {
namespace {

constexpr const char* kRule = "[[broker.acl]]\npermission = \"deny\"\ntopics = [\"secret/#\"]\n";
constexpr const char* kNewKey = "[broker.jwt]\nsecret = \"0123456789abcdef0123456789abcdef\"\nno_audience = true\n";
// The program's own table is empty after each release.
constexpr host::Feature kNewFeatures[] = {{.name = "tokens without an audience",
                                           .since = "0.6.0",
                                           .key = "broker.jwt.no_audience",
                                           .restricts_access = true}};

/// systemd without a node.
class IdleService final : public host::Service {
 public:
  Result<> restart() override { return {}; }
  Result<> reload() override { return {}; }
  Result<> apply_system() override { return {}; }
  Result<> revert_after(uint64_t /*revision*/, Duration /*delay*/) override { return {}; }
  void cancel_revert(uint64_t /*revision*/) override {}
  std::string last_log() override { return {}; }
};

class ImageRollback : public TestMachine {
 protected:
  void SetUp() override {
    TestMachine::SetUp();
    const Slots before = slots();
    machine_.version = "0.6.0";
    machine_.root_hash = std::string(32, 'e') + std::string(32, 'f');
    const auto name = [&](const Slot& slot, const std::string& hash, const std::string& label) {
      ASSERT_TRUE(name_partition(machine_.disk, slot.root.number, uuid_of(hash.substr(0, 32)), label));
      ASSERT_TRUE(name_partition(machine_.disk, slot.verity.number, uuid_of(hash.substr(32)), label + "_verity"));
      io::write_file(machine_.boot + "/" + label + ".efi", "kernel");
    };
    name(before.running, before.running.root_hash(), "posthouse_0.5.0");
    name(before.other, machine_.root_hash, "posthouse_0.6.0");
    std::filesystem::remove(machine_.boot + "/posthouse_1.0.0.efi");
    set_state(VersionState::good);
    add_image_actions(
        actions_, [this](const std::string& version) { return config("0.6.0").preview_boot(version); },
        [this] { return Result<OpenMachine>(OpenMachine{machine_, std::nullopt}); });
  }

  std::string text(const std::string& more) const {
    return "[node]\nname = \"gw\"\ndata_dir = \"" + files_.path() + "/data\"\n[api]\nsocket = \"" + files_.path() +
           "/api.sock\"\n[[listener]]\nbind = \"127.0.0.1:1883\"\n" + more;
  }
  host::ConfigChange config(const std::string& version) {
    return {files_ / "posthouse.toml", version, service_, kNewFeatures};
  }
  void apply(const std::string& version, const std::string& more, const host::ChangeOptions& options = {}) {
    const host::HelperAnswer answer = config(version).apply(text(more), options);
    ASSERT_EQ(answer.exit, 0) << answer.text;
  }
  host::HelperAnswer roll_back(boost::json::object arguments = {}) {
    return actions_.run(
        {"image-rollback", std::move(arguments), {}}, [](uint64_t) { return host::BodyReader(); },
        host::print_progress);
  }
  std::string starts_next() { return next_version(*BootFiles(machine_.boot).list()); }
  std::string file_after_boot() {
    EXPECT_EQ(config("0.5.0").boot().exit, 0);
    return io::read_file(files_ / "posthouse.toml");
  }

  IdleService service_;
  host::HelperActions actions_;
};

TEST_F(ImageRollback, keeps_changes_without_a_new_key) {
  apply("0.5.0", "");
  apply("0.6.0", kRule);
  EXPECT_EQ(config("0.6.0").history().document.at("data").at(1).at("version"), "0.6.0");
  const host::HelperAnswer answer = roll_back();
  EXPECT_EQ(answer.exit, 0);
  EXPECT_EQ(answer.text, "version 0.5.0 starts at the next boot");
  EXPECT_EQ(answer.document, boost::json::parse(R"({"schema": 1, "version": "0.5.0", "revision": 2, "starts": true,
                                                    "features": [], "changed_keys": [], "restrictions": [],
                                                    "obstacles": []})"));
  EXPECT_EQ(starts_next(), "0.5.0");
  EXPECT_EQ(file_after_boot(), text(kRule));
}

TEST_F(ImageRollback, keeps_the_rules_that_follow_a_new_key_and_names_the_rest) {
  apply("0.5.0", "");
  apply("0.6.0", kNewKey);
  apply("0.6.0", std::string(kNewKey) + kRule + "[log]\nlevel = \"debug\"\n");
  const host::HelperAnswer answer = roll_back();
  EXPECT_EQ(answer.exit, 0) << answer.text;
  EXPECT_EQ(answer.document.at("revision"), 1);
  EXPECT_EQ(answer.document.at("changed_keys"), boost::json::parse(R"(["broker.jwt.no_audience", "log.level"])"));
  EXPECT_TRUE(answer.text.contains("tokens without an audience (broker.jwt.no_audience, since 0.6.0)")) << answer.text;
  EXPECT_EQ(starts_next(), "0.5.0");
  const std::string selected = file_after_boot();
  EXPECT_TRUE(selected.contains("secret/#") && selected.contains("[broker.jwt]") && !selected.contains("no_audience"))
      << selected;
}

TEST_F(ImageRollback, leaves_the_earlier_revision_to_a_rollback_of_the_configuration) {
  apply("0.5.0", "");
  apply("0.6.0", std::string(kNewKey) + kRule);
  ASSERT_EQ(config("0.6.0").rollback(1, {}).exit, 0);
  EXPECT_EQ(io::read_file(files_ / "posthouse.toml"), text(""));
}

TEST_F(ImageRollback, is_refused_if_the_rules_do_not_fit_the_earlier_revision) {
  const std::string route =
      "[[upstream]]\nname = \"dc\"\naddresses = [\"127.0.0.1:1\"]\n[[route]]\nname = \"all\"\nto = [\"dc\"]\n";
  apply("0.5.0", route + "[receiver]\nlink = \"127.0.0.1:3706\"\n");
  apply("0.6.0", route + kNewKey + kRule);  // closes the link, without which the earlier [receiver] is invalid
  const host::HelperAnswer answer = roll_back();
  EXPECT_EQ(answer.exit, 1);
  EXPECT_EQ(answer.document.at("obstacles").at(0).at("code"), "access_rules") << answer.text;
  EXPECT_EQ(starts_next(), "0.6.0");
}

TEST_F(ImageRollback, a_dry_run_lists_an_unconfirmed_restriction_and_changes_nothing) {
  apply("0.6.0", "");
  apply("0.6.0", kRule, {.confirm = 1min});
  const host::HelperAnswer answer = roll_back({{"dry_run", true}});
  EXPECT_EQ(answer.exit, 0);
  EXPECT_EQ(answer.document.at("restrictions"), boost::json::parse(R"(["the changes of broker.acl"])"));
  EXPECT_EQ(starts_next(), "0.6.0");
  EXPECT_EQ(io::read_file(files_ / "posthouse.toml"), text(kRule));
}

TEST_F(ImageRollback, needs_force_if_no_revision_is_readable) {
  apply("0.6.0", kNewKey);
  const host::HelperAnswer answer = roll_back();
  EXPECT_EQ(answer.exit, 1);
  EXPECT_EQ(answer.document.at("code"), "update.unreadable_configuration");
  EXPECT_EQ(answer.document.at("features").at(0).at("key"), "broker.jwt.no_audience");
  EXPECT_EQ(starts_next(), "0.6.0");
  EXPECT_EQ(roll_back({{"force", true}}).exit, 0);
  EXPECT_EQ(starts_next(), "0.5.0");
}

TEST_F(ImageRollback, is_refused_below_the_data_level) {
  apply("0.5.0", "");
  std::filesystem::create_directories(files_ / "data");
  ASSERT_TRUE(io::LevelStore::open_in(files_ / "data"));
  const std::string update = make_update({.version = "0.5.0", .readable_from = "0.5.0"});
  for (const host::HelperAnswer& answer : {roll_back(), send_update(actions_, update, {.allow_downgrade = true})}) {
    EXPECT_EQ(answer.exit, 1);
    EXPECT_EQ(answer.document.at("code"), "update.unreadable_data");
    EXPECT_EQ(answer.document.at("obstacles").at(0).at("code"), "data_level");
    EXPECT_TRUE(answer.text.contains("remedy: ")) << answer.text;
  }
  EXPECT_EQ(starts_next(), "0.6.0");
}

TEST_F(ImageRollback, is_refused_while_lines_wait_for_a_target_that_the_older_revision_lacks) {
  const std::string source = "[agent]\nmode = \"spool\"\ndir = \"" + files_ / "in" +
                             "\"\n[[upstream]]\nname = \"dc\"\naddresses = [\"127.0.0.1:1\"]\n";
  apply("0.5.0", source + "[[route]]\nname = \"all\"\nto = [\"dc\"]\n");
  apply("0.6.0", source + kNewKey +
                     "[[upstream]]\nname = \"bus\"\nprotocol = \"kafka\"\naddresses = [\"kafka://127.0.0.1:2\"]\n"
                     "[[route]]\nname = \"all\"\nto = [\"dc\", \"bus\"]\n");
  std::filesystem::create_directories(files_ / "data");
  const auto deliver_until = [&](uint64_t settled) {
    const StreamId file{7};
    port::WriteBatch batch;
    batch.put(agent::generation_key(file),
              encode(agent::GenerationRecord{.id = file, .size = 10, .group = "a", .category = "a", .name = "a.log"}));
    batch.put(agent::cursor_key(file, "bus"),
              encode(agent::CursorRecord{.stream = file, .settled = settled, .read = settled}));
    ASSERT_TRUE(io::LevelStore::open(files_ / "data/store").value()->write(batch, true));
  };
  deliver_until(5);
  const host::HelperAnswer answer = roll_back();
  EXPECT_EQ(answer.document.at("obstacles").at(0).at("code"), "queue_without_reader") << answer.text;
  EXPECT_EQ(starts_next(), "0.6.0");
  deliver_until(10);
  EXPECT_EQ(roll_back().exit, 0);
}

TEST_F(ImageRollback, prevents_finalizing_until_it_is_cancelled) {
  apply("0.5.0", "");
  EXPECT_EQ(obstacle_to_finalizing(machine_), "");
  ASSERT_EQ(roll_back().exit, 0);
  EXPECT_TRUE(obstacle_to_finalizing(machine_).contains("version 0.5.0 starts at the next boot"));
  ASSERT_TRUE(mark_good(machine_));
  EXPECT_EQ(starts_next(), "0.6.0");
  EXPECT_EQ(obstacle_to_finalizing(machine_), "");
}

TEST_F(ImageRollback, a_downgrade_has_the_same_check) {
  apply("0.6.0", kNewKey);
  const std::string update = make_update({.version = "0.5.0", .readable_from = "0.5.0"});
  EXPECT_EQ(send_update(actions_, update, {.allow_downgrade = true}).document.at("code"),
            "update.unreadable_configuration");
  EXPECT_EQ(starts_next(), "0.6.0");
  apply("0.6.0", "");
  apply("0.6.0", kNewKey);
  const host::HelperAnswer answer = send_update(actions_, update, {.allow_downgrade = true});
  EXPECT_EQ(answer.exit, 0) << answer.text;
  EXPECT_TRUE(answer.text.contains("tokens without an audience")) << answer.text;
  EXPECT_EQ(starts_next(), "0.5.0");
}

}  // namespace
}  // namespace ph::update
