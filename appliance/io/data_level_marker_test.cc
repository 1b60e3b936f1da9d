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
  for (const DataLevel level :
       {kUnmarkedLevel, kUnmarkedLevel, kCurrentLevel, kCurrentLevel, kUnmarkedLevel, kCurrentLevel}) {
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

TEST(DataLevelMarker, the_rest_of_an_interrupted_change_is_replaced) {
  const TemporaryDirectory dir;
  std::filesystem::create_directories(dir / "store/CURRENT.new");
  EXPECT_FALSE(LevelStore::open(dir / "store").value()->set_data_level(kCurrentLevel));
  std::filesystem::remove(dir / "store/CURRENT.new");
  EXPECT_EQ(read_data_level(dir / "store").value(), kUnmarkedLevel);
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
