#include "service/fleet/action_desk.h"

#include <gtest/gtest.h>

#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::fleet {
namespace {

class ActionDeskTest : public testing::Test {
 protected:
  /// Returns the serial; 0 after a refusal.
  uint64_t request(const std::string& gateway = "shop-1") {
    uint64_t serial = 0;
    desk_.request({.action = {gateway, desk_.now(), desk_.now() + kActionLifeMs, ActionKind::log}},
                  [&](const Result<ActionRow>& row) { serial = row ? row->action.serial : 0; });
    loop_.run_posted();
    return serial;
  }
  link::Answer ask(const ActionReport& report, const std::string& gateway = "shop-1") {
    link::Answer out = link::Answer::unavailable("no answer");
    desk_.serve(gateway, peer::pack(report), [&](link::Answer answer) { out = std::move(answer); });
    loop_.run_posted();
    return out;
  }
  uint64_t offered(const std::string& gateway = "shop-1") {
    return peer::unpack<ActionOffer>(ask({}, gateway).body).value().serial;
  }
  std::string orders(const std::string& gateway) {
    std::string out;
    desk_.announcing(gateway,
                     [&](const link::Answer& answer) { out = answer.body; })(link::Answer::of(peer::pack(Orders{})));
    return out;
  }
  void sweep_after(Duration time) {
    loop_.advance(time);
    desk_.sweep();
    loop_.run_posted();
  }

  test::ManualLoop loop_;
  test::ManualDisk disk_{loop_};
  test::MemoryStore memory_;
  table::TableStore tables_{loop_, disk_, memory_};
  ActionDesk desk_{tables_, loop_};
};

TEST_F(ActionDeskTest, another_gateway_gets_no_further_byte_and_cannot_answer) {
  const uint64_t serial = request("shop-10");
  EXPECT_TRUE(peer::unpack<Orders>(orders("shop-10"))->action);
  EXPECT_EQ(orders("shop-1"), std::string(3, '\0'));
  EXPECT_EQ(offered("shop-10"), serial);
  EXPECT_EQ(offered("shop-1"), 0U);
  EXPECT_FALSE(ask({serial, ActionState::done}, "shop-1").ok());
}

TEST_F(ActionDeskTest, each_request_can_be_repeated_and_a_result_is_final) {
  const uint64_t first = request(), second = request();
  EXPECT_FALSE(ask({first, ActionState::done}).ok());
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(offered(), first);
    EXPECT_TRUE(ask({first, ActionState::running, 0, "ab"}).ok());
  }
  EXPECT_FALSE(ask({first, ActionState::done, 3, "gap"}).ok());
  EXPECT_FALSE(ask({first, ActionState::done, 2, std::string(kActionTextMax - 1, 'x')}).ok());
  EXPECT_TRUE(ask({first, ActionState::done, 2, "c"}).ok());
  EXPECT_TRUE(ask({first, ActionState::failed, 0, "other"}).ok());
  EXPECT_EQ(desk_.text_of(desk_.rows("shop-1").at(0).action), "abc");
  EXPECT_EQ(offered(), second);
}

TEST_F(ActionDeskTest, an_unsent_action_expires_and_a_sent_one_is_lost_even_if_the_clock_returns) {
  const WallTime start = loop_.wall_now();
  request();
  request();
  ASSERT_TRUE(ask({offered(), ActionState::running, 0, "part"}).ok());
  sweep_after(1h);
  loop_.set_wall(start);
  EXPECT_EQ(desk_.rows({}).at(0).state, ActionState::lost);
  EXPECT_EQ(desk_.rows({}).at(1).state, ActionState::expired);
  EXPECT_EQ(offered(), 0U);
  sweep_after(8 * 24h);
  EXPECT_TRUE(tables_.scan("fleet-").empty());
}

TEST_F(ActionDeskTest, only_an_action_that_has_ended_makes_room) {
  for (size_t i = 0; i < ActionDesk::kOpenMax; ++i) ASSERT_NE(request(), 0U);
  EXPECT_EQ(request(), 0U);
  for (size_t i = ActionDesk::kOpenMax; i < ActionDesk::kRowsMax; ++i)
    ASSERT_NE(request("gw-" + std::to_string(i)), 0U);
  EXPECT_EQ(request("late"), 0U);
  ASSERT_TRUE(ask({offered(), ActionState::done, 0, "text"}).ok());
  EXPECT_NE(request("late"), 0U);
  EXPECT_EQ(tables_.counters().rows, ActionDesk::kRowsMax);
  EXPECT_EQ(desk_.numbers().actions_refused, 2U);
  EXPECT_EQ(desk_.numbers().actions_displaced, 1U);
}

}  // namespace
}  // namespace ph::fleet
