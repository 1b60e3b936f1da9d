#include "io/data_level_marker.h"

#include <gtest/gtest.h>

#include "io/level_store.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

TEST(DataLevelMarker, records_survive_each_change_of_the_level) {
  const TemporaryDirectory dir;
  DataLevel stored = kCurrentLevel;
  std::string history;
  for (const DataLevel level : {kPreviousLevel, DataLevel::earlier, DataLevel::earlier, DataLevel::v0_4_0,
                                DataLevel::v0_4_0, kCurrentLevel, kCurrentLevel, kPreviousLevel}) {
    const auto store = LevelStore::open_in(dir.path()).value();
    EXPECT_EQ(store->data_level().value(), stored);
    EXPECT_EQ(store->get("history").value().value_or(""), history);
    EXPECT_TRUE(store->findings().empty());
    ASSERT_TRUE(store->set_data_level(level));
    stored = level;
    port::WriteBatch batch;
    batch.put("history", history += level_name(level));
    ASSERT_TRUE(store->write(batch, true));
  }
}

TEST(DataLevelMarker, a_lower_level_gets_the_previous_formats_and_keeps_the_rules_that_its_operator_has_agreed_to) {
  const std::string rules_wait = "The rules that delete data wait for finalize.\n";
  const auto marker = [](const std::string& level) {
    return "CURRENT/ the data level is " + level + ", and older releases cannot open this directory\n";
  };
  // Each marker that a release has written.
  const std::pair<std::string, DataLevel> cases[] = {{"", DataLevel::earlier},
                                                     {marker("0.3.0"), DataLevel::earlier},
                                                     {marker("0.4.0") + rules_wait, DataLevel::earlier},
                                                     {marker("0.4.0"), DataLevel::v0_4_0},
                                                     {marker("0.5.0"), DataLevel::v0_5_0}};
  for (const auto& [found, finalized] : cases) {
    SCOPED_TRACE(found);
    const TemporaryDirectory dir;
    if (found.empty()) {
      ASSERT_TRUE(LevelStore::open(dir / "store"));
    } else {
      ASSERT_TRUE(LevelStore::open_in(dir.path()));
      write_file(dir / "store/CURRENT", found);
    }
    for (int start = 0; start < 2; ++start) {
      EXPECT_EQ(LevelStore::open_in(dir.path()).value()->data_level().value(), finalized);
      const std::string written = read_file(dir / "store/CURRENT");
      EXPECT_TRUE(written.starts_with(marker("0.5.0")));
      EXPECT_EQ(written.ends_with(rules_wait), finalized < kPreviousLevel) << "the previous release reads this line";
    }
  }
}

TEST(DataLevelMarker, a_later_level_is_refused_and_stays) {
  const TemporaryDirectory dir;
  ASSERT_TRUE(LevelStore::open_in(dir.path()));
  const std::string later = "CURRENT/ the data level is 0.10.0, and older releases cannot open this directory\n";
  write_file(dir / "store/CURRENT", later);
  EXPECT_EQ(LevelStore::open_in(dir.path()).error().code, store_errors::newer_version);
  EXPECT_EQ(read_file(dir / "store/CURRENT"), later);
}

TEST(DataLevelMarker, the_rest_of_an_interrupted_change_is_replaced) {
  const TemporaryDirectory dir;
  std::filesystem::create_directories(dir / "store/CURRENT.new");
  EXPECT_FALSE(LevelStore::open(dir / "store").value()->set_data_level(kCurrentLevel));
  std::filesystem::remove(dir / "store/CURRENT.new");
  EXPECT_EQ(read_data_level(dir / "store").value(), DataLevel::earlier);
  // This start makes a new manifest, so CURRENT.leveldb of the first attempt is stale.
  EXPECT_TRUE(LevelStore::open(dir / "store").value()->set_data_level(kCurrentLevel));
  EXPECT_EQ(LevelStore::open(dir / "store").value()->data_level().value(), kCurrentLevel);
}

TEST(DataLevelMarker, a_torn_or_missing_file_never_starts_an_empty_store) {
  const TemporaryDirectory dir;
  ASSERT_TRUE(LevelStore::open_in(dir.path()));
  const auto is_damaged = [&] {
    const auto store = LevelStore::open_in(dir.path());
    return !store && store.error().code == store_errors::damaged;
  };
  const std::string marker = read_file(dir / "store/CURRENT");
  for (size_t size = 0; size <= marker.find(','); ++size) {
    write_file(dir / "store/CURRENT", marker.substr(0, size));
    EXPECT_TRUE(is_damaged()) << size;
  }
  std::filesystem::remove(dir / "store/CURRENT");
  EXPECT_TRUE(is_damaged());
  write_file(dir / "store/CURRENT", marker);
  ASSERT_TRUE(LevelStore::open_in(dir.path()));
  std::filesystem::remove(dir / "store/CURRENT.leveldb");
  EXPECT_TRUE(is_damaged());
}

}  // namespace
}  // namespace ph::io
