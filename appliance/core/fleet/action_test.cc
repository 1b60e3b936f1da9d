#include "core/fleet/action.h"

#include <gtest/gtest.h>

#include "base/utf8.h"

namespace ph::fleet {
namespace {

constexpr uint64_t kSignedAt = 1'790'000'000'000;

Action restart_at(uint64_t serial = kSignedAt) {
  return {"shop-1", serial, serial + kActionLifeMs, ActionKind::restart};
}

/// A valid signature is the claim itself.
std::string action_bytes(const Action& action, bool with_signature = true) {
  SignedAction out{.action = peer::pack(action)};
  if (with_signature) out.signature = out.claim();
  return peer::pack(out);
}

bool takes_action(ByteView bytes, const std::vector<std::string>& allow = {"diagnose", "actions"}) {
  return accept_action(bytes, std::equal_to<>(), "shop-1", allow).has_value();
}

TEST(Action, each_kind_needs_its_own_right_and_each_change_a_signature) {
  for (const std::string_view name : kActionNames) {
    Action action = restart_at();
    action.kind = *action_kind(name);
    const bool changes = name == "selftest" || name == "retry" || name == "restart";
    EXPECT_FALSE(takes_action(action_bytes(action), {"config", "update", "trust"})) << name;
    EXPECT_EQ(takes_action(action_bytes(action), {"actions"}), changes) << name;
    EXPECT_EQ(takes_action(action_bytes(action), {"diagnose"}), !changes) << name;
    EXPECT_EQ(takes_action(action_bytes(action, false)), !changes) << name;
  }
}

TEST(Action, refuses_other_gateways_unknown_kinds_long_lives_and_the_signature_of_a_plan) {
  EXPECT_FALSE(takes_action(action_bytes({"shop-10", 1, 2, ActionKind::restart})));
  EXPECT_FALSE(takes_action(action_bytes({"shop-1", 1, 2, ActionKind{7}})));
  EXPECT_FALSE(takes_action(action_bytes({"shop-1", 1, 2 + kActionLifeMaxMs, ActionKind::restart})));
  const std::string inner = peer::pack(restart_at()), whole = action_bytes(restart_at());
  EXPECT_FALSE(takes_action(peer::pack(SignedAction{inner, SignedPlan{.plan = inner}.claim()})));
  for (size_t size = 0; size <= whole.size(); ++size)
    EXPECT_EQ(takes_action(whole.substr(0, size)), size == whole.size());
}

TEST(Action, each_serial_runs_once_also_out_of_order_and_after_many_others) {
  UsedSerials used;
  for (const bool first : {true, false})
    for (uint64_t i = 0; i < 3 * UsedSerials::kKept; ++i)
      EXPECT_EQ(use_serial(restart_at(kSignedAt + (i ^ 7)), {kSignedAt}, used).has_value(), first) << i;
  EXPECT_EQ(used.recent.size(), UsedSerials::kKept);
}

TEST(Action, expires_by_each_evidence_of_the_time) {
  const auto runs = [](TimeEvidence time, UsedSerials used = {}) {
    return use_serial(restart_at(), time, used).has_value();
  };
  const uint64_t end = restart_at().until;
  EXPECT_TRUE(runs({.manager = end - 1}));
  EXPECT_FALSE(runs({.manager = end, .synchronized = 1}));
  EXPECT_FALSE(runs({.manager = kSignedAt, .synchronized = end}));
  EXPECT_TRUE(runs({.manager = kSignedAt, .plan = kSignedAt + kSignerAheadMaxMs}));
  EXPECT_FALSE(runs({.manager = kSignedAt, .plan = end + kSignerAheadMaxMs + 1}));
  EXPECT_FALSE(runs({.manager = kSignedAt}, {.recent = {end + kSignerAheadMaxMs + 1}}));
}

TEST(Action, a_long_log_keeps_its_end_and_another_text_its_beginning) {
  std::string text = "first\n";
  while (text.size() < 2 * kActionTextMax) text += "größer\n";
  text += "last\n";
  const std::string log = bounded_result(ActionKind::log, text), config = bounded_result(ActionKind::config, text);
  EXPECT_TRUE(log.starts_with("[cut: ") && log.contains("]\ngrößer\n") && log.ends_with("last\n"));
  EXPECT_TRUE(config.starts_with("first\n") && config.ends_with(" bytes]\n") && is_utf8(config));
  EXPECT_LE(std::max(log.size(), config.size()), kActionTextMax);
}

}  // namespace
}  // namespace ph::fleet
