#include "core/cluster/row_map.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace ph::cluster {
namespace {

using RowList = std::vector<std::pair<std::string, std::string>>;

RowList rows_from(const RowMap& map, ByteView key) {
  RowList out;
  map.visit_from(key, [&](const RowMap::Row& row) {
    out.emplace_back(row.key, row.value);
    return true;
  });
  return out;
}

TEST(RowMap, equals_an_ordered_map_under_random_changes) {
  Random random(1);
  RowMap map;
  std::map<std::string, std::string> model;
  for (uint64_t step = 0; step < 20'000; ++step) {
    const std::string key = std::to_string(10'000 + random.below(1 + step / 20));
    const RowMap::Row absent{.value = "absent"};
    ASSERT_EQ(map.find(key).value_or(absent).value, model.contains(key) ? ByteView(model[key]) : absent.value);
    if (random.below(10) < (step / 2500 % 2 == 0 ? 1U : 9U)) {
      map.erase(key);
      model.erase(key);
    } else {
      model[key].assign(random.below(step % 50 == 0 ? 3000 : 80), static_cast<char>(step));
      map.put({key, model[key]});
    }
    ASSERT_EQ(map.size(), model.size());
    if (step % 100 == 0) {
      ASSERT_EQ(rows_from(map, key), RowList(model.lower_bound(key), model.end()));
    }
  }
}

TEST(RowMap, a_row_can_be_written_with_its_own_views) {
  RowMap map;
  map.put({"key", "value", 1, true});
  RowMap::Row row = map.find("key").value_or(RowMap::Row{});
  row.copy = UINT32_MAX;
  map.put(row);
  row = map.find("key").value_or(RowMap::Row{});
  EXPECT_EQ(std::tuple(row.value, row.copy, row.durable), std::tuple("value", UINT32_MAX, true));
}

TEST(RowMap, rows_in_order_fill_their_pages_and_removals_join_pages) {
  RowMap map;
  for (int n = 10'000; n < 11'600; ++n) map.put({std::to_string(n), std::string(56, 'x')});  // 64 bytes
  EXPECT_EQ(map.pages(), 100U);
  for (int n = 10'000; n < 11'600; ++n)
    if (n % 16 != 0) map.erase(std::to_string(n));
  EXPECT_LE(map.pages(), 20U);
}

}  // namespace
}  // namespace ph::cluster
