// The committer with deferred syncs: the number and the time of syncs, and the files after a power cut.
#include "store/commit/deferred_syncs.h"

#include <gtest/gtest.h>

#include "base/log.h"
#include "store/commit/committer.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::commit {
namespace {

struct Appender : Participant {
  void begin(port::WriteBatch&) override { writing = std::exchange(pending, {}); }
  Result<> flush() override {
    PH_TRY(file->write_at(size, writing));
    if (!deferred_syncs()->defer(path, *file, size, size + writing.size())) PH_TRY(file->sync());
    return fails ? fail("test.failed") : Result<>();
  }
  void add_flushed(port::WriteBatch& entries) override { entries.put("size", std::to_string(size + writing.size())); }
  bool may_finish_unsynced(port::WriteBatch&) override { return agrees; }
  void finished(const Result<>& outcome) override { size += outcome ? writing.size() : 0; }

  std::string path = "/data/logs/a", pending, writing;
  std::unique_ptr<port::File> file;
  uint64_t size = 5;
  bool agrees = true, fails = false;
};

struct Deferring : testing::Test {
  Deferring() {
    log_configure(LogLevel::off, false);
    files.append(log.path, "head ");
    files.make_durable(log.path);
    log.file = files.open(log.path, port::OpenMode::write_create).value();
  }
  /// Returns the syncs of the store at the moment of the answer; -1 without a success.
  int append(const std::string& bytes, Sync sync = Sync::awaited) {
    int syncs = -1;
    log.pending = bytes;
    committer.request(
        {&log}, {}, [&](const Result<>& done) { syncs = done ? static_cast<int>(store.syncs) : -1; }, sync);
    loop.advance(100ms);
    return syncs;
  }
  std::string on_disk() { return files.inode(log.path)->durable; }
  /// Loses all unsynced bytes of the file at `path`, and returns its content after a start.
  std::string restored(const std::string& path, const std::string& data_dir = "/data") {
    files.inode(path)->pending.clear();
    files.cut_power();
    store.cut_power(loop.random());
    EXPECT_TRUE(restore_files(files, store, data_dir));
    return files.inode(path)->durable;
  }
  void fail_syncs() {
    files.fault = [this](test::FileOp op, const std::string& path) -> std::optional<Error> {
      if (op != test::FileOp::sync) return std::nullopt;
      files.inode(path)->pending.clear();  // as the kernel does
      return Error{port::file_errors::failed, path, 5};
    };
  }

  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  DeferredSyncs deferred{loop, disk, files, store, "/data"};
  Committer committer{loop, disk, store, nullptr, &deferred};
  Appender log;
};

TEST_F(Deferring, an_awaited_append_costs_one_sync_and_survives_a_power_cut) {
  EXPECT_EQ(append("one "), 1);
  EXPECT_EQ(append("two"), 2);
  EXPECT_EQ(on_disk(), "head ");
  EXPECT_EQ(restored(log.path), "head one two");
  EXPECT_EQ(store.size(), 1U);
}

TEST_F(Deferring, a_long_copy_is_compressed_only_while_that_is_permitted) {
  const auto largest_copy = [this] {
    size_t largest = 0;
    EXPECT_TRUE(store.scan(port::kTransientKeys, [&](ByteView, ByteView value) {
      largest = std::max(largest, value.size());
      return true;
    }));
    return largest;
  };
  const std::string first(DeferredSyncs::kAppendMax, 'a'), second(5000, 'b');
  deferred.permit_compression(true);
  append(first);
  EXPECT_GT(largest_copy(), 0U);
  EXPECT_LT(largest_copy(), 200U);
  deferred.permit_compression(false);
  loop.advance(1ms);
  EXPECT_EQ(largest_copy(), 0U) << "the previous release can start again";
  append(second);
  EXPECT_GT(largest_copy(), second.size());
  deferred.permit_compression(true);
  append(first);
  append("end");
  EXPECT_EQ(on_disk(), "head " + first);
  EXPECT_EQ(restored(log.path), "head " + first + second + first + "end");
}

TEST_F(Deferring, a_file_outside_of_the_data_directory_is_synced_itself) {
  log.path = "/data-events/a";
  files.append(log.path, "head ");
  files.make_durable(log.path);
  log.file = files.open(log.path, port::OpenMode::write_create).value();
  append("one");
  EXPECT_EQ(on_disk(), "head one");
  EXPECT_EQ(store.size(), 1U);
}

TEST_F(Deferring, appends_without_a_waiter_share_one_sync_within_a_second) {
  for (int i = 0; i < 10; ++i) EXPECT_EQ(append("x", Sync::later), 0);
  EXPECT_EQ(store.syncs, 1U);
  loop.advance(10s);
  EXPECT_EQ(store.syncs, 1U);
  EXPECT_EQ(restored(log.path), "head xxxxxxxxxx");
}

TEST_F(Deferring, a_waiter_or_a_participant_makes_the_group_synced) {
  EXPECT_EQ(append("a", Sync::later), 0);
  uint64_t syncs = 0;
  committer.request({}, {}, [&](const Result<>&) { syncs = store.syncs; });
  loop.run_posted();
  EXPECT_EQ(syncs, 1U);
  EXPECT_EQ(append("b", Sync::soon), 2);
  log.agrees = false;
  EXPECT_EQ(append("c", Sync::later), 3);
}

struct SharedSyncs : Deferring {
  SharedSyncs() {
    committer.set_sync_interval(100ms);
    loop.advance(1s);
  }
  /// Records its answer in `answers`, and checks that the bytes would then survive a power cut.
  void share(const std::string& name, Sharing sharing = {}) {
    log.pending += name;
    port::WriteBatch entries;
    entries.put(name, "");
    sharing.readable = [this, name] { written += name; };
    committer.request_shared(
        {&log}, std::move(entries),
        [this, name, before = store.syncs](const Result<>& outcome) {
          EXPECT_TRUE(!outcome || store.syncs > before) << name;
          answers += outcome ? name : "(" + name + ")";
        },
        std::move(sharing));
    loop.run_posted();
  }
  void use_up_the_budget() {
    for (int i = 0; i < SyncBudget::kBurst; ++i) share("-");
    ASSERT_EQ(std::exchange(answers, {}), "-----");
  }

  std::string written, answers;
};

TEST_F(SharedSyncs, events_beyond_the_budget_are_written_at_once_and_answered_after_one_sync) {
  use_up_the_budget();
  share("a");
  loop.advance(60ms);
  share("b");
  loop.advance(39ms);
  EXPECT_EQ(written, "ab");
  EXPECT_EQ(answers, "");
  EXPECT_TRUE(committer.busy());
  loop.advance(1ms);
  EXPECT_EQ(answers, "ab");
  EXPECT_EQ(store.syncs, 6U);
  EXPECT_EQ(restored(log.path), "head -----ab");
}

TEST_F(SharedSyncs, a_steady_load_gets_ten_syncs_a_second_and_an_isolated_event_gets_one_at_once) {
  for (int i = 0; i < 1000; ++i, loop.advance(1ms)) share("x", {.batches = true});
  EXPECT_LE(store.syncs, 15U);
  EXPECT_LE(committer.groups(), 140U);
  loop.advance(200ms);
  EXPECT_EQ(std::exchange(answers, {}).size(), 1000U);
  share("a", {.batches = true});
  EXPECT_EQ(answers, "a");
}

TEST_F(SharedSyncs, an_event_that_arrives_during_a_slow_sync_waits_for_the_next_interval) {
  use_up_the_budget();
  loop.advance(100ms);
  disk.hold();
  share("a");
  loop.advance(30ms);
  share("b");
  disk.release();
  loop.advance(69ms);
  EXPECT_EQ(answers, "a");
  loop.advance(1ms);
  EXPECT_EQ(answers, "ab");
  EXPECT_EQ(store.syncs, 7U);
}

TEST_F(SharedSyncs, a_sender_in_a_hurry_a_reader_or_the_setting_ends_the_wait) {
  use_up_the_budget();
  share("a");
  share("b", {.wait_max = {}});
  EXPECT_EQ(answers, "ab");
  share("c");
  share("d", {.wait_max = 5ms});
  loop.advance(5ms);
  EXPECT_EQ(answers, "abcd");
  share("e");
  committer.when_synced([this] { answers += "!"; });
  loop.run_posted();
  EXPECT_EQ(answers, "abcde!");
  committer.set_sync_interval({});
  for (int i = 0; i < 6; ++i) share("f");
  EXPECT_EQ(answers, "abcde!ffffff");
}

TEST_F(SharedSyncs, a_task_follows_the_events_that_wait_and_causes_no_sync) {
  use_up_the_budget();
  committer.after_sharers([this] { answers += "1"; });
  share("a");
  committer.after_sharers([this] { answers += "2"; });
  loop.advance(99ms);
  EXPECT_EQ(answers, "1");
  loop.advance(2s);
  EXPECT_EQ(answers, "1a2");
  EXPECT_EQ(store.syncs, 6U);
}

TEST_F(SharedSyncs, no_task_waits_for_a_second_after_a_sender_in_a_hurry) {
  use_up_the_budget();
  share("a", {.wait_max = {}});
  share("b");
  committer.after_sharers([this] { answers += "1"; });
  EXPECT_EQ(answers, "a1");
  loop.advance(2s);
  answers.clear();
  use_up_the_budget();
  share("c");
  committer.after_sharers([this] { answers += "2"; });
  EXPECT_EQ(answers, "");
  loop.advance(100ms);
  EXPECT_EQ(answers, "c2");
}

TEST_F(SharedSyncs, a_failed_group_does_not_fail_or_overtake_those_that_wait) {
  use_up_the_budget();
  share("a");
  log.fails = true;
  share("b");
  EXPECT_EQ(answers, "a(b)");
  EXPECT_EQ(written, "a");
}

TEST_F(SharedSyncs, an_empty_request_does_not_overtake_an_independent_one_that_waits) {
  use_up_the_budget();
  port::WriteBatch entries;
  entries.put("key", "value");
  committer.request_alone_shared(entries, [this] { answers += "a"; });
  committer.request_alone_shared({}, [this] { answers += "b"; });
  loop.advance(20ms);
  EXPECT_EQ(answers, "");
  committer.request_alone({}, [this] { answers += "c"; });
  loop.run_posted();
  EXPECT_EQ(answers, "abc");
  committer.request_alone_shared({}, [this] { answers += "d"; });
  loop.run_posted();
  EXPECT_EQ(answers, "abcd");
  EXPECT_EQ(store.syncs, 6U);
}

TEST_F(Deferring, a_cursor_shares_the_next_sync_or_gets_one) {
  append("a");
  uint64_t syncs = 0;
  committer.after_next_sync([&] { syncs = store.syncs; });
  append("b", Sync::later);
  EXPECT_EQ(syncs, 0U);
  EXPECT_EQ(append("c"), 2);
  EXPECT_EQ(syncs, 2U);
  committer.after_next_sync([&] { syncs = store.syncs; });
  loop.advance(Committer::kUnsyncedMax);
  EXPECT_EQ(syncs, 3U);
}

TEST_F(Deferring, copies_are_bounded_in_size_and_time) {
  append(std::string(DeferredSyncs::kAppendMax + 1, 'x'));
  EXPECT_EQ(on_disk().size(), log.size);
  for (int i = 0; i < 100; ++i) {
    append(std::string(DeferredSyncs::kAppendMax, 'x'));
    EXPECT_LT(store.bytes(), DeferredSyncs::kCheckpointBytes);
  }
  loop.advance(DeferredSyncs::kCheckpointAfter);
  EXPECT_EQ(on_disk().size(), log.size);
  EXPECT_EQ(store.size(), 1U);
  EXPECT_EQ(files.open_handles(), 1);
}

TEST_F(Deferring, a_failed_checkpoint_stops_acknowledgements_and_is_written_again) {
  append("one");
  fail_syncs();
  loop.advance(DeferredSyncs::kCheckpointAfter);
  EXPECT_EQ(append("two"), -1);
  EXPECT_FALSE(restore_files(files, store, "/data"));
  EXPECT_EQ(store.size(), 2U);
  files.fault = nullptr;
  loop.advance(DeferredSyncs::kCheckpointAfter);
  EXPECT_EQ(on_disk(), "head one");
  EXPECT_EQ(store.size(), 1U);
}

TEST_F(Deferring, a_failed_group_leaves_no_copy) {
  log.fails = true;
  EXPECT_EQ(append("refused"), -1);
  log.fails = false;
  append("ok");
  EXPECT_EQ(restored(log.path), "head ok");
}

TEST_F(Deferring, a_renamed_file_is_restored_and_its_successor_is_not_changed) {
  append("one");
  ASSERT_TRUE(files.rename(log.path, "/data/logs/b"));
  files.append(log.path, "another file");
  files.make_durable(log.path);
  EXPECT_EQ(restored("/data/logs/b"), "head one");
  EXPECT_EQ(files.content(log.path), "another file");
}

TEST_F(Deferring, the_copies_for_a_disk_that_is_not_mounted_wait_for_the_next_start) {
  append("one");
  EXPECT_TRUE(restore_files(files, store, "/empty"));
  EXPECT_EQ(restored(log.path), "head one");
}

TEST_F(Deferring, a_file_that_has_all_bytes_keeps_its_time) {
  append("one");
  files.inode(log.path)->modified_ns = 77;
  EXPECT_TRUE(restore_files(files, store, "/data"));
  EXPECT_EQ(files.inode(log.path)->modified_ns, 77);
}

TEST_F(Deferring, a_copy_of_the_data_directory_restores_its_own_files) {
  append("one");
  files.append("/copy/logs/a", "head ");
  files.make_durable("/copy/logs/a");
  EXPECT_EQ(restored("/copy/logs/a", "/copy"), "head one");
}

TEST_F(Deferring, a_deleted_file_stays_deleted_and_an_unknown_entry_stops_the_start) {
  append("one");
  ASSERT_TRUE(files.unlink(log.path));
  EXPECT_TRUE(restore_files(files, store, "/data"));
  EXPECT_FALSE(files.exists(log.path));
  port::WriteBatch newer;
  newer.put(copy_key(7), "\2");
  ASSERT_TRUE(store.write(newer, true));
  EXPECT_FALSE(restore_files(files, store, "/data"));
}

}  // namespace
}  // namespace ph::commit
