#include "service/link/duplicate_node_id.h"

#include <gtest/gtest.h>

#include <cstring>

namespace ph::relay {
namespace {

const NodeId kNode = *NodeId::from_bytes(std::string(16, 'n'));
const Instant kNow = Instant{} + std::chrono::hours(1);

TEST(DuplicateNodeIdDetector, restarts_and_reconnects_are_no_twins) {
  DuplicateNodeIdDetector watch;
  for (uint64_t incarnation = 1; incarnation < 20; ++incarnation)
    for (int connection = 0; connection < 3; ++connection)
      EXPECT_FALSE(watch.note(kNode, incarnation, "gw at 10.0.0.1:1", kNow));
  EXPECT_TRUE(watch.duplicates(kNow).empty());
}

TEST(DuplicateNodeIdDetector, an_incarnation_that_comes_back_is_another_process) {
  DuplicateNodeIdDetector watch;
  EXPECT_FALSE(watch.note(kNode, 1, "a at 10.0.0.1:1", kNow));
  EXPECT_FALSE(watch.note(kNode, 2, "b at 10.0.0.2:1", kNow));
  EXPECT_TRUE(watch.note(kNode, 1, "a at 10.0.0.1:2", kNow));
  EXPECT_FALSE(watch.note(kNode, 2, "b at 10.0.0.2:2", kNow)) << "told once";
  const auto duplicates = watch.duplicates(kNow);
  ASSERT_EQ(duplicates.size(), 1U);
  EXPECT_EQ(duplicates[0].one, "b at 10.0.0.2:2");
  EXPECT_EQ(duplicates[0].other, "a at 10.0.0.1:2");
  EXPECT_TRUE(watch.duplicates(kNow + DuplicateNodeIdDetector::kRemembered + 1s).empty());
  EXPECT_TRUE(watch.note(kNode, 1, "a", kNow + DuplicateNodeIdDetector::kRemembered + 1s))
      << "and again when it begins anew";
}

TEST(DuplicateNodeIdDetector, a_delayed_connection_of_the_previous_process_is_no_twin) {
  DuplicateNodeIdDetector watch;
  EXPECT_FALSE(watch.note(kNode, 2, "new", kNow + 1s));
  EXPECT_FALSE(watch.note(kNode, 1, "old", kNow));
  EXPECT_FALSE(watch.note(kNode, 2, "new", kNow + 2s));
  EXPECT_TRUE(watch.duplicates(kNow + 2s).empty());
}

TEST(DuplicateNodeIdDetector, remembers_a_bounded_number_of_nodes) {
  DuplicateNodeIdDetector watch;
  for (uint32_t i = 0; i < DuplicateNodeIdDetector::kNodesMax + 10; ++i) {
    std::string id(16, '\0');
    std::memcpy(id.data(), &i, sizeof i);
    id[15] = 1;
    watch.note(*NodeId::from_bytes(id), 1, "x", kNow + std::chrono::milliseconds(i));
  }
  EXPECT_TRUE(watch.duplicates(kNow).empty());
}

}  // namespace
}  // namespace ph::relay
