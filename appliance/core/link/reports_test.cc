#include "core/link/reports.h"

#include <gtest/gtest.h>

#include <set>

#include "base/random.h"
#include "codec/link/frames.h"

namespace ph::link {
namespace {

class ReportsTest : public testing::Test {
 protected:
  Report last(Duration after) const { return reports_.list(now_ + after).back(); }

  Random random_{1};
  const NodeId edge_ = random_.node_id(), relay_ = random_.node_id(), other_ = random_.node_id();
  const Instant now_{1h};
  Reports reports_;
};

TEST_F(ReportsTest, a_silent_sender_is_down_until_it_reports_again) {
  reports_.receive(edge_, {.origin = edge_}, now_);
  EXPECT_FALSE(last(15s).down);
  EXPECT_TRUE(last(16s).down);
  EXPECT_EQ(last(16s).age_ms, 16'000u);
  reports_.receive(edge_, {.origin = edge_}, now_ + 20s);
  EXPECT_FALSE(last(20s).down);
  reports_.disconnected(edge_);
  EXPECT_TRUE(last(20s).down);
}

TEST_F(ReportsTest, neither_an_older_report_nor_a_delayed_copy_replaces_the_newest) {
  reports_.receive(relay_, {.origin = edge_, .serial = 2, .hops = 1}, now_);
  reports_.receive(other_, {.origin = edge_, .serial = 1, .age_ms = 5000, .hops = 1}, now_);
  reports_.receive(other_, {.origin = edge_, .serial = 2, .hops = 3, .down = true}, now_ + 1s);
  EXPECT_TRUE(last(1s) == (Report{.origin = edge_, .serial = 2, .age_ms = 1000, .hops = 2}));
}

TEST_F(ReportsTest, one_sender_leaves_room_for_others_and_old_reports_expire) {
  const auto flood = [&](const NodeId& sender) {
    size_t count = 0;
    for (size_t i = 0; i < Reports::kWeightMax / 32; ++i)
      count += reports_.receive(
          sender, {.origin = random_.node_id(), .name = std::to_string(i), .routes = std::vector<RouteReport>(31)},
          now_);
    return count * 32;
  };
  EXPECT_EQ(flood(relay_), Reports::kWeightMax / 2);
  EXPECT_EQ(flood(other_), Reports::kWeightMax / 4);
  reports_.expire(now_ + Reports::kKeepCrowded + 1s);
  EXPECT_EQ(flood(other_), Reports::kWeightMax / 2);
}

TEST_F(ReportsTest, a_peer_gains_no_room_with_further_node_ids) {
  reports_.receive(edge_, {.origin = edge_, .name = "honest"}, now_);
  for (int i = 0; i < 100; ++i) {
    const NodeId id = random_.node_id();
    reports_.receive(id, {.origin = id, .name = "liar", .routes = std::vector<RouteReport>(32)}, now_);
  }
  std::multiset<std::string> names;
  for (const Report& report : reports_.list(now_)) names.insert(report.name);
  EXPECT_EQ(names.count("liar"), 2u);
  EXPECT_EQ(names.count("honest"), 1u);
}

TEST_F(ReportsTest, origins_take_turns_and_do_not_return_to_their_sender) {
  for (int i = 0; i < 5; ++i) reports_.receive(relay_, {.origin = random_.node_id()}, now_);
  Reports::Cursor back, onward;
  EXPECT_FALSE(reports_.next_changed(relay_, back, now_));
  std::set<NodeId> sent;
  for (int i = 0; i < 5; ++i) sent.insert(reports_.next_changed(other_, onward, now_).value().origin);
  EXPECT_EQ(sent.size(), 5u);
  EXPECT_FALSE(reports_.next_changed(other_, onward, now_));
}

}  // namespace
}  // namespace ph::link
