#include "core/fleet/trial.h"

#include <gtest/gtest.h>

namespace ph::fleet {
namespace {

Health with_archive_down() {
  return {{{"datacenter", {"fra:1"}, {"all"}, true}, {"archive", {"ams:1"}, {"audit"}, false}},
          {{"file_unreadable", "a.log"}}};
}

TEST(Trial, excuses_earlier_faults_and_their_consequences) {
  Health now = with_archive_down();
  now.alarms.push_back({"route_stalled", "route audit to archive"});
  now.alarms.push_back({"fleet_plan_failed", "plan 1"});
  EXPECT_EQ(new_fault(with_archive_down(), now), "");
  now.alarms.push_back({"file_unreadable", "b.log"});
  EXPECT_EQ(new_fault(with_archive_down(), now), "new alarm file_unreadable (b.log)");
}

TEST(Trial, needs_a_connection_to_each_target_that_had_one_or_has_changed) {
  const auto after = [](const auto& change) {
    Health now = with_archive_down();
    change(now.targets);
    return broken_target(with_archive_down(), now);
  };
  EXPECT_EQ(after([](auto& targets) { targets[0].connected = false; }), "upstream datacenter is unreachable");
  EXPECT_EQ(after([](auto& targets) { targets.push_back({.name = "new", .cause = "refused"}); }),
            "upstream new is unreachable (refused)");
  EXPECT_NE(after([](auto& targets) { targets[1].addresses = {"ams:2"}; }), "");
  EXPECT_NE(after([](auto& targets) { targets[1].routes = {"all", "audit"}; }), "");
  EXPECT_EQ(after([](auto& targets) { targets[1].routes.clear(); }), "");
}

}  // namespace
}  // namespace ph::fleet
