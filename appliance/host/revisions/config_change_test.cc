#include "host/revisions/config_change.h"

#include <gtest/gtest.h>

#include <exception>
#include <filesystem>

#include "host/helper/durable_file.h"

namespace ph::host {
namespace {

struct PowerCut : std::exception {};

/// systemd without a node. The power fails at the call number `power_cut`.
class ServiceWithPowerCut final : public Service {
 public:
  explicit ServiceWithPowerCut(int power_cut) : left_(power_cut) {}
  Result<> restart() override { return call(); }
  Result<> reload() override { return call(); }
  Result<> apply_system() override { return call(); }
  Result<> revert_after(uint64_t, Duration) override { return call(); }
  void cancel_revert(uint64_t) override { static_cast<void>(call()); }
  std::string last_log() override { return {}; }

 private:
  Result<> call() {
    if (left_-- == 0) throw PowerCut();
    return {};
  }
  int left_;
};

class ConfigChangeTest : public testing::Test {
 protected:
  ConfigChangeTest() {
    std::string name = (std::filesystem::temp_directory_path() / "posthouse-config-XXXXXX").string();
    EXPECT_NE(::mkdtemp(name.data()), nullptr);
    root_ = name;
  }
  ~ConfigChangeTest() override { std::filesystem::remove_all(root_); }

  std::string text(const std::string& level) const {
    return "[node]\nname = \"gw\"\ndata_dir = \"" + root_ + "/data\"\n[[listener]]\nbind = \"127.0.0.1:1883\"\n" +
           "[log]\nlevel = \"" + level + "\"\n";
  }
  std::string file() const { return root_ + "/posthouse.toml"; }
  void write(const std::string& text) const {
    EXPECT_TRUE(replace_file(file(), text, {0600, ::geteuid(), ::getegid()}));
  }
  template <class Verb>
  HelperAnswer run(const Verb& verb, int power_cut = -1) const {
    ServiceWithPowerCut service(power_cut);
    ConfigChange config(file(), "1.0", service);
    return verb(config);
  }
  /// Applies "warn" as revision 2, and then replaces posthouse.toml by other means.
  void apply_and_edit(const std::string& edited) const {
    std::filesystem::remove_all(root_ + "/revisions");
    write(text("info"));
    EXPECT_EQ(run([&](ConfigChange& config) { return config.apply(text("warn"), {}); }).exit, 0);
    write(edited);
  }

  std::string root_;
};

HelperAnswer roll_back(ConfigChange& config) {
  return config.rollback({}, {});
}

}  // namespace

TEST_F(ConfigChangeTest, marks_an_edit_that_the_node_does_not_use) {
  apply_and_edit(text("warn") + "[agent]\ndirr = \"/x\"\n");
  const HelperAnswer done = run(roll_back);
  EXPECT_EQ(done.exit, 0) << done.text;
  EXPECT_EQ(done.document.at("previous").to_number<int>(), 2);
  EXPECT_TRUE(done.document.at("live").as_array().empty());
  EXPECT_TRUE(done.document.at("restart").as_array().empty()) << done.text;
  EXPECT_EQ(read_file(file(), 1000), text("warn"));
  const RevisionLog log = RevisionLog::read(root_ + "/revisions");
  ASSERT_EQ(log.revisions().size(), 4U);
  EXPECT_EQ(log.revisions()[1].state, RevisionState::applied);
  EXPECT_EQ(log.revisions()[2].state, RevisionState::unused);
  EXPECT_EQ(log.current(), 4U);
}

TEST_F(ConfigChangeTest, returns_to_a_revision_that_the_node_has_used_after_a_power_cut) {
  for (const std::string& edited : {text("warn") + "[agent]\ndirr = \"/x\"\n", text("error")}) {
    int power_cut = 0;
    for (bool done = false; !done; ++power_cut) {
      apply_and_edit(edited);
      try {
        EXPECT_EQ(run(roll_back, power_cut).exit, 0);
        done = true;
      } catch (const PowerCut&) {
        const auto pending = RevisionLog::read(root_ + "/revisions").pending();
        EXPECT_TRUE(!pending || pending->previous == 2) << power_cut;
      }
      EXPECT_EQ(run([](ConfigChange& config) { return config.boot(); }).exit, 0);
      EXPECT_EQ(read_file(file(), 1000), text("warn")) << power_cut;
      const RevisionLog log = RevisionLog::read(root_ + "/revisions");
      EXPECT_FALSE(log.pending());
      EXPECT_EQ(log.text(log.current()), text("warn")) << power_cut;
    }
    EXPECT_GT(power_cut, 4) << "timer, [system], start, end of the timer";
  }
}

class FileRevisions : public ConfigChangeTest {
 protected:
  FileRevisions() {
    write(text("info"));
    EXPECT_EQ(apply({{"psk", "a:01\nb:02\n"}, {"jwt", "one"}, {"hq/password", "one"}}).exit, 0);
  }
  HelperAnswer apply(FileSet files, std::optional<Duration> confirm = {}, int power_cut = -1) const {
    const std::string with_files =
        text("info") + "[broker.psk]\nfile = '" + root_ + "/psk'\n[broker.jwt]\naudience = 'mqtt'\nsecret_file = '" +
        root_ +
        "/jwt'\n[[upstream]]\nname = 'hq'\nprotocol = 'mqtt'\naddresses = ['mqtt://127.0.0.1:1']\nusername = 'gw'\n"
        "password = { file = '" +
        root_ + "/hq/password' }\n";
    return run([&](ConfigChange& c) { return c.apply(with_files, {.confirm = confirm, .files = files}); }, power_cut);
  }
  int roll_back(uint64_t to, bool credentials = false) const {
    return run([&](ConfigChange& c) { return c.rollback(to, {.restore_credentials = credentials}); }).exit;
  }
  std::string content(const std::string& name) const { return read_file(root_ + "/" + name, 4096).value_or("missing"); }
};

TEST_F(FileRevisions, return_after_a_power_cut_or_without_confirmation) {
  for (int cut = 0; cut < 4; ++cut) {
    try {
      EXPECT_EQ(apply({{"jwt", "two"}, {"tls/new", "two"}}, 1min, cut).exit, 0);
      EXPECT_EQ(content("tls/new"), "two");
    } catch (const PowerCut&) {
    }
    EXPECT_EQ(run([](ConfigChange& c) { return c.boot(); }).exit, 0);
    EXPECT_EQ(content("jwt"), "one") << cut;
    EXPECT_EQ(content("tls/new"), "missing") << cut;
  }
}

TEST_F(FileRevisions, roll_back_except_for_removed_credentials) {
  ASSERT_EQ(apply({{"hq/password", "two"}}).exit, 0);
  ASSERT_EQ(apply({{"psk", "b:03\nc:04\n"}, {"jwt", "two"}, {"hq/password", "three"}}).exit, 0);
  ASSERT_EQ(roll_back(2), 0);
  EXPECT_EQ(content("hq/password") + content("jwt") + content("psk"), "onetwob:03\n");
  ASSERT_EQ(roll_back(3, true), 0);
  EXPECT_EQ(content("hq/password") + content("jwt") + content("psk"), "twoonea:01\nb:02\n");
}

TEST_F(FileRevisions, leave_a_file_that_another_program_has_replaced) {
  ASSERT_EQ(apply({{"hq/password", "two"}}).exit, 0);
  ASSERT_TRUE(write_file_set(root_, {{"hq/password", "renewed"}}));
  ASSERT_EQ(roll_back(2), 0);
  EXPECT_EQ(content("hq/password"), "renewed");
}

TEST_F(ConfigChangeTest, an_older_release_selects_no_removed_credential) {
  write(text("info") + "[[broker.psk_identity]]\nidentity = 'gone'\nkey = '01'\n");
  const std::string newer = text("warn") + "[cluster.store]\ninsecure_plain = true\n";
  const Feature table[] = {{.name = "plain HTTP", .since = "0.6.0", .key = "cluster.store.insecure_plain"}};
  ServiceWithPowerCut service(-1);
  ASSERT_EQ(ConfigChange(file(), "0.6.0", service, table).apply(newer, {}).exit, 0);
  ASSERT_EQ(ConfigChange(file(), "0.5.0", service, table).boot().exit, 0);
  const std::string selected = read_file(file(), 4096).value();
  EXPECT_TRUE(selected.contains("info") && !selected.contains("gone")) << selected;
}

}  // namespace ph::host
