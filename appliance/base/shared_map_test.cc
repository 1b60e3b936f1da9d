#include "base/shared_map.h"

#include <gtest/gtest.h>

#include <map>
#include <vector>

#include "base/random.h"

namespace ph {
namespace {

TEST(SharedMap, each_copy_keeps_the_entries_of_its_time) {
  using Plain = std::map<uint64_t, uint64_t>;
  Random random(1);
  std::vector<std::pair<SharedMap<uint64_t, uint64_t>, Plain>> copies(1);
  for (uint64_t step = 0; step < 5000; ++step) {
    if (step % 50 == 0) copies.push_back(copies.back());
    auto& [shared, plain] = copies.back();
    const uint64_t key = random.below(300);
    if (random.chance(0.6)) {
      shared.set(key, step);
      plain[key] = step;
    } else {
      shared.erase(key);
      plain.erase(key);
    }
    ASSERT_EQ(shared.find(key) != nullptr, plain.contains(key));
  }
  for (const auto& [shared, plain] : copies) {
    std::vector<Plain::value_type> seen;
    shared.visit_from(100, [&](uint64_t key, uint64_t value) {
      if (key < 200) seen.emplace_back(key, value);
      return key < 200;
    });
    EXPECT_EQ(seen, std::vector(plain.lower_bound(100), plain.lower_bound(200)));
    EXPECT_EQ(shared.size(), plain.size());
  }
}

}  // namespace
}  // namespace ph
