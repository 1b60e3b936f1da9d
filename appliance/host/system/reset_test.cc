#include "host/system/reset.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <set>

#include "base/coding.h"
#include "host/archive/records.h"
#include "host/system/clock.h"
#include "host/system/places.h"
#include "io/clock.h"
#include "io/level_store.h"
#include "io/posix_files.h"
#include "service/members/record_file.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

class Resets : public testing::Test {
 protected:
  Resets() {
    for (const char* file : {"etc/posthouse/posthouse.toml", "etc/posthouse/revisions/1", "etc/posthouse/tls/node.key",
                             "var/lib/posthouse/store/CURRENT", "var/spool/posthouse/clicks/a.log",
                             "var/lib/posthouse-system/provisioned", "var/lib/posthouse-system/versions.json",
                             "var/lib/posthouse-system/ssh/ssh_host_ed25519_key", "var/log/journal/1/system.journal"}) {
      fs::create_directories(fs::path(root_ / file).parent_path());
      io::write_file(root_ / file, "x");
    }
    fs::create_directories(root_ / "run/posthouse-system");
    io::write_file(root_.path() + std::string(kAuthorizedKeys), "keys in use\n");
  }
  void reset(Reset what) {
    ASSERT_TRUE(request_reset(root_.path(), what));
    // The data are there until the next start.
    EXPECT_TRUE(has("etc/posthouse/posthouse.toml"));
    const auto done = perform_reset(root_.path(), errors_);
    ASSERT_TRUE(done) << done.error().to_string();
    EXPECT_TRUE(*done);
    EXPECT_FALSE(perform_reset(root_.path(), errors_).value());
  }
  bool has(const std::string& path) const { return fs::exists(root_ / path); }
  io::TemporaryDirectory root_;
  std::vector<std::string> errors_;
};

/// The node has a real store, and is enrolled.
class StateResets : public Resets {
 protected:
  using Keys = std::set<std::string>;

  StateResets() {
    fs::remove_all(data_ + "/store");
    for (const char* file : {"/fleet/node.key", "/fleet/former.key", "/spool/up/1.seg", "/cluster/etcd/db"}) {
      fs::create_directories(fs::path(data_ + file).parent_path());
      io::write_file(data_ + file, "x");
    }
    port::WriteBatch batch;
    for (const char* key : {"n/id", "m/r/topic", "x/a/deny", "x/b/ban", "x/u/ann"})
      batch.put(key, std::string(kBackupPageBytes / 2, 'x'));
    EXPECT_TRUE(io::LevelStore::open_in(data_).value()->write(batch, true));
  }
  void leave_waiting_restore(const Keys& keys) {
    std::string page;
    for (const std::string& key : keys) {
      put_sized(page, key);
      put_sized(page, "value");
    }
    fs::create_directories(waiting_restore(data_));
    io::write_file(waiting_restore(data_) + "/1", page);
  }
  Keys keys_after_a_start() {
    const auto store = io::LevelStore::open_in(data_).value();
    EXPECT_TRUE(replace_records(*store, data_));
    Keys out;
    for (const char* prefix : {"n/id", "m/", "x/"})
      EXPECT_TRUE(store->scan(prefix, [&](ByteView key, ByteView) { return out.emplace(key).second; }));
    return out;
  }

  const std::string data_ = root_ / "var/lib/posthouse";
  const Keys access_ = {"x/a/deny", "x/b/ban", "x/u/ann"};
};

TEST_F(StateResets, keep_users_rules_bans_and_the_enrolment) {
  reset(Reset::state);
  EXPECT_TRUE(errors_.empty());
  EXPECT_TRUE(has("etc/posthouse/posthouse.toml"));
  EXPECT_TRUE(fs::is_empty(root_ / "var/spool/posthouse"));
  EXPECT_TRUE(has("var/lib/posthouse/fleet/node.key"));
  for (const char* gone : {"/fleet/former.key", "/spool", "/cluster"}) EXPECT_FALSE(fs::exists(data_ + gone)) << gone;
  EXPECT_EQ(keys_after_a_start(), access_);
}

TEST_F(StateResets, keep_them_if_a_power_cut_has_left_a_part_of_the_store) {
  reset(Reset::state);
  fs::create_directories(data_ + "/store");
  io::write_file(data_ + "/store/CURRENT", "MANIFEST-000002\n");
  reset(Reset::state);
  EXPECT_TRUE(errors_.empty());
  EXPECT_EQ(keys_after_a_start(), access_);
}

TEST_F(StateResets, keep_the_rules_of_a_waiting_restore_but_not_its_messages) {
  leave_waiting_restore({"m/r/saved", "x/a/saved"});
  reset(Reset::state);
  EXPECT_EQ(keys_after_a_start(), Keys{"x/a/saved"});
}

TEST_F(StateResets, let_a_former_member_join_again_without_its_rows) {
  io::PosixFiles files;
  members::Record member{.phase = members::Phase::member, .roster = {}};
  member.roster.id = "0123456789abcdef";
  ASSERT_TRUE(members::write_record(files, data_, member));
  leave_waiting_restore({"x/a/saved"});  // a member discards it
  reset(Reset::state);
  EXPECT_EQ(members::read_record(files, data_).value(), (members::Record{.discards = true, .roster = {}}));
  EXPECT_FALSE(fs::exists(data_ + "/cluster/etcd"));
  EXPECT_EQ(keys_after_a_start(), access_);
}

TEST_F(StateResets, do_not_follow_a_link_of_the_node) {
  fs::rename(data_ + "/fleet", root_ / "elsewhere");
  fs::create_directory_symlink(root_ / "elsewhere", data_ + "/fleet");
  reset(Reset::state);
  EXPECT_TRUE(has("elsewhere/former.key"));
}

TEST_F(Resets, of_the_configuration_keep_events_certificates_and_access) {
  reset(Reset::config);
  EXPECT_FALSE(has("etc/posthouse/posthouse.toml"));
  EXPECT_FALSE(has("etc/posthouse/revisions"));
  EXPECT_FALSE(has("var/lib/posthouse-system/provisioned"));
  EXPECT_TRUE(has("etc/posthouse/tls/node.key"));
  EXPECT_TRUE(has("var/spool/posthouse/clicks/a.log"));
  EXPECT_EQ(io::read_file(root_.path() + std::string(kLocalKeys)), "keys in use\n");
}

TEST_F(Resets, of_the_state_delete_nothing_if_the_rules_are_unreadable) {
  io::write_file(root_ / "var/lib/posthouse/events", "x");
  reset(Reset::state);
  ASSERT_EQ(errors_.size(), 1U);
  EXPECT_TRUE(errors_[0].contains("deleted nothing") && errors_[0].contains("--new-store")) << errors_[0];
  EXPECT_TRUE(has("var/lib/posthouse/events"));
  EXPECT_TRUE(has("var/spool/posthouse/clicks/a.log"));
  EXPECT_FALSE(io::LevelStore::open_in(root_ / "var/lib/posthouse")) << "the node would start without its rules";
}

TEST_F(Resets, of_all_keep_only_what_describes_the_system_slots) {
  reset(Reset::all);
  EXPECT_TRUE(fs::is_empty(root_ / "etc/posthouse"));
  EXPECT_TRUE(fs::is_empty(root_ / "var/lib/posthouse"));
  EXPECT_TRUE(fs::is_empty(root_ / "var/log/journal"));
  EXPECT_FALSE(has("var/lib/posthouse-system/ssh"));
  EXPECT_TRUE(has("var/lib/posthouse-system/versions.json"));
}

TEST_F(Resets, count_files_that_wait_for_a_reader) {
  io::write_file(root_ / "var/spool/posthouse/clicks/b.log", "12345");
  EXPECT_EQ(source_file_bytes(root_.path()), 6u);
  EXPECT_EQ(source_file_bytes(root_ / "missing"), 0u);
}

TEST(UnsentEvents, are_the_sum_of_all_queues) {
  const auto unsent =
      unsent_events(R"({"routes": [{"queued": 5, "unread_bytes": 0}, {"queued": 2, "unread_bytes": 70}]})");
  ASSERT_TRUE(unsent);
  EXPECT_EQ(unsent->events, 7u);
  EXPECT_EQ(unsent->unread_bytes, 70u);
  EXPECT_FALSE(unsent_events("[]"));
}

TEST(UnsentEvents, include_the_queues_of_removed_routes) {
  EXPECT_FALSE(unsent_events(R"({"routes": [], "alarms": [{"code": "disk_full"}]})").value().any());
  const UnsentEvents unsent = unsent_events(R"({"routes": [], "alarms": [
      {"code": "spool_orphaned", "about": "spool orders", "text": "acknowledged events wait there"}]})")
                                  .value();
  EXPECT_TRUE(unsent.any());
  EXPECT_EQ(unsent.outside_routes, std::vector<std::string>{"spool orders: acknowledged events wait there"});
}

TEST(Clock, never_goes_back_to_a_damaged_or_earlier_time) {
  const io::TemporaryDirectory directory;
  const std::string file = directory / "clock";
  EXPECT_TRUE(raise_clock(file));
  ASSERT_TRUE(save_clock(file));
  const std::string saved = io::read_file(file);
  EXPECT_GT(std::stoll(saved), 1'700'000'000);
  const WallTime before = io::wall_now();
  for (const char* text : {"", "x\n", "1\n", "99999999999999999999\n", "99999999999"}) {
    io::write_file(file, text);
    EXPECT_TRUE(raise_clock(file)) << text;
  }
  EXPECT_LE(io::wall_now() - before, 60s);
}

}  // namespace
}  // namespace ph::host
