// A store against a model: held entries, and the chained, aligned and reused parts of its journal.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/coding.h"
#include "base/random.h"
#include "io/level_store.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

struct HeldStore : testing::Test {
  using Rows = std::map<std::string, std::string>;

  /// As after kill -9, because the destructor writes nothing.
  void reopen() {
    store.reset();
    auto opened = LevelStore::open_in(data.path());
    ASSERT_TRUE(opened) << opened.error().to_string();
    store = std::move(*opened);
    for (const StoreFinding& finding : store->findings()) ADD_FAILURE() << finding.detail;
  }
  /// Writes a group: a transient entry, and changes of a few others. Removes the transient entry of `keep` groups ago.
  void write(bool synced, size_t bytes = 400, uint64_t keep = 20) {
    port::WriteBatch batch;
    batch.put("end", std::to_string(++groups));
    batch.put("key" + std::to_string(random.below(9)), std::to_string(groups));
    batch.remove("key" + std::to_string(random.below(9)));
    if (groups > keep + 1) batch.remove("w/" + std::to_string(groups - keep));  // the first one stays
    std::string value(bytes / 2, 'v');
    while (value.size() < bytes) put_fixed(value, random.next());
    batch.put("w/" + std::to_string(groups), value);
    ASSERT_TRUE(store->write(batch, synced));
    for (const auto& entry : batch.entries()) {
      model.erase(entry.key);
      if (entry.value) model[entry.key] = *entry.value;
    }
  }
  Rows rows() const {
    Rows out;
    EXPECT_TRUE(store->scan("", [&](ByteView key, ByteView value) {
      EXPECT_TRUE(out.empty() || out.rbegin()->first < key);
      return out.emplace(key, value).second;
    }));
    return out;
  }
  std::set<std::string> paths(const std::string& folder, std::string_view suffix) const {
    std::set<std::string> out;
    for (const auto& entry : std::filesystem::directory_iterator(data.path() + folder))
      if (entry.path().string().ends_with(suffix)) out.insert(entry.path());
    return out;
  }
  std::string journal() const { return *paths("/store.journal", ".jnl").rbegin(); }
  void lose_leveldb_logs() {
    store.reset();
    for (const std::string& log : paths("/store", ".log")) write_file(log, "");
    store = LevelStore::open_in(data.path()).value();
  }

  TemporaryDirectory data;
  std::unique_ptr<LevelStore> store = LevelStore::open_in(data.path()).value();
  Rows model;
  Random random{5};
  uint64_t groups = 0;
};

TEST_F(HeldStore, readers_and_the_next_process_see_each_batch) {
  for (int step = 1; step <= 300; ++step) {
    write(random.chance(0.15));
    if (step % 70 == 0) reopen();
    ASSERT_TRUE(rows() == model) << step;
    for (const char* key : {"key3", "w/30"})
      ASSERT_EQ(store->get(key).value(), model.contains(key) ? std::optional(model[key]) : std::nullopt);
  }
}

TEST_F(HeldStore, a_journal_that_is_deleted_under_the_store_costs_no_entry) {
  for (const bool synced : {true, false}) {
    write(true);
    write(synced);
    std::filesystem::remove_all(data.path() + "/store.journal");
    write(true);
    lose_leveldb_logs();
    ASSERT_TRUE(rows() == model) << synced;
  }
}

TEST_F(HeldStore, an_emptied_store_refuses_writes_and_is_not_created_again) {
  write(true);
  for (const std::string& path : paths("/store", "")) std::filesystem::remove_all(path);
  for (int attempt = 0; attempt < 2; ++attempt) EXPECT_FALSE(store->write({}, true));
  EXPECT_TRUE(paths("/store", "").empty());
}

TEST_F(HeldStore, a_power_cut_may_lose_an_unsynced_page_and_keep_later_ones) {
  write(true);
  std::vector<Rows> history;
  for (int i = 0; i < 60; ++i) {
    write(false);
    history.push_back(model);
  }
  store.reset();
  write_file(journal(), read_file(journal()).replace(4096, 4096, 4096, '\0'));
  reopen();
  model = rows();
  EXPECT_LT(std::ranges::find(history, model) - history.begin(), 20);
  write(true);
  reopen();
  EXPECT_TRUE(rows() == model);
}

TEST_F(HeldStore, transient_entries_survive_if_leveldb_is_ahead_of_the_journal) {
  write(true);
  const std::string synced = read_file(journal());
  port::WriteBatch other;
  other.put("floor", model["floor"] = "1");
  ASSERT_TRUE(store->write(other, false));
  store.reset();
  write_file(journal(), synced);
  reopen();
  EXPECT_TRUE(rows() == model);
}

TEST_F(HeldStore, a_sync_of_a_trickle_changes_one_page) {
  for (int round = 0; round < 24; ++round) {
    const std::string before = read_file(journal());
    for (int i = 0; round < 6 && i < 9; ++i) write(false);
    write(true);
    const std::string now = read_file(journal());
    int pages = 0;
    for (size_t at = 0; at < now.size(); at += 4096) pages += now.compare(at, 4096, before, at, 4096) != 0;
    EXPECT_EQ(pages, 1) << round;
  }
}

TEST_F(HeldStore, reused_files_cover_all_that_is_in_no_table) {
  for (int i = 0; i < 600; ++i) write(i % 40 == 0, 30'000, 3);
  EXPECT_GE(std::filesystem::file_size(journal()), StoreJournal::kSegmentBytes);
  EXPECT_LE(paths("/store.journal", ".jnl").size(), 6U);
  lose_leveldb_logs();
  EXPECT_TRUE(rows() == model);
  write(true);
  reopen();
  EXPECT_TRUE(rows() == model);
}

}  // namespace
}  // namespace ph::io
