#include "core/fleet/registry.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/fleet/summary.h"

namespace ph::fleet {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

NodeId id_of(char letter) {
  return NodeId::from_bytes(std::string(16, letter)).value_or(NodeId());
}

class RegistryTest : public testing::Test {
 protected:
  void SetUp() override { start(registry_); }

  void start(Registry& registry, uint32_t gateways_max = 100) const {
    registry.configure({.gateways_max = gateways_max, .watches = {{"shop-*", 5min}}});
    registry.sweep(now_);
  }
  void pass(Duration time) {
    now_ += time;
    registry_.sweep(now_);
  }
  link::Report report(const std::string& name, char id = 'a') {
    return {.origin = id_of(id), .name = name, .site = "ams", .serial = ++serial_, .state = {{.version = "0.4.0"}}};
  }
  static link::Report aged(link::Report report, Duration age) {
    report.age_ms = static_cast<uint32_t>(age / 1ms);
    return report;
  }
  const Row& row(const std::string& name) const { return registry_.rows().at(name); }
  State state(const std::string& name) const { return row(name).state(now_); }
  /// Returns a row as another node or the next run gets it.
  Gateway copy_of(const Row& row, Duration transit = {}) const {
    return decode(encode(row, now_), now_ + transit, now_ + transit).value_or(Gateway{});
  }
  std::vector<std::string> names(const Selection& selection) const {
    std::vector<std::string> out;
    for (const Row* each : select(registry_, selection, {now_, from_unix_ms(0)})) out.push_back(each->name());
    return out;
  }
  size_t unstored() { return registry_.take_unstored(SIZE_MAX, false, now_).rows.size(); }

  Instant now_{1000h};
  uint64_t serial_ = 0;
  Registry registry_;
};

TEST_F(RegistryTest, OnlyAWatchedGatewayFallsSilentAndItsNextReportEndsTheSilence) {
  registry_.reported(report("shop-1"), {}, now_);
  registry_.reported(report("lab", 'b'), {}, now_);
  pass(Registry::kAwayAfter);
  EXPECT_EQ(state("shop-1"), State::online);
  pass(4min);
  EXPECT_EQ(state("shop-1"), State::away);
  pass(1s);
  EXPECT_EQ(state("shop-1"), State::silent);
  EXPECT_EQ(state("lab"), State::away);
  registry_.reported(report("shop-1"), {}, now_);
  EXPECT_EQ(state("shop-1"), State::online);
}

TEST_F(RegistryTest, NewTablesApplyToKnownGateways) {
  registry_.reported(report("lab"), {}, now_);
  pass(1h);
  registry_.configure({.watches = {{"lab", 30min}, {"*", 2h}}});
  pass(1s);
  EXPECT_EQ(state("lab"), State::silent);
  registry_.configure({.watches = {{"*", 2h}}});
  pass(1s);
  EXPECT_EQ(state("lab"), State::away);
}

TEST_F(RegistryTest, TheDowntimeOfTheNodeSilencesNoGatewayAndEndsNoSilence) {
  registry_.reported(report("shop-dead"), {}, now_);
  pass(1h);
  registry_.reported(report("shop-alive", 'b'), {}, now_);
  now_ += 24h;
  Registry next;
  start(next);
  for (const auto& [name, stored] : registry_.rows()) next.restore(copy_of(stored));
  next.sweep(now_ + 5min);
  EXPECT_TRUE(next.rows().at("shop-dead").silent);
  EXPECT_FALSE(next.rows().at("shop-alive").silent);
  next.sweep(now_ + 5min + 1s);
  EXPECT_TRUE(next.rows().at("shop-alive").silent);
}

TEST_F(RegistryTest, CopiesOfAnOldReportAreNoContactAndBringNoForgottenGatewayBack) {
  const link::Report last = report("shop-1");
  registry_.reported(last, "relay", now_);
  pass(6min);
  registry_.reported(aged(last, 1s), "relay", now_);  // the relay's machine was suspended
  EXPECT_EQ(state("shop-1"), State::silent);
  EXPECT_THAT(registry_.forget("shop-*", now_), ElementsAre("shop-1"));
  pass(1min);
  registry_.reported(aged(last, 1s), "relay", now_);
  registry_.reported(aged(report("shop-1"), 8min), "other relay", now_);
  EXPECT_EQ(registry_.find("shop-1"), nullptr);
  registry_.reported(report("shop-1"), "relay", now_);
  EXPECT_EQ(state("shop-1"), State::online);
}

TEST_F(RegistryTest, AGatewayIsAwayWhenItsReceiverOrRelayHasLostIt) {
  link::Report relayed = report("shop-2", 'b');
  registry_.reported(report("shop-1"), {}, now_);
  registry_.reported(relayed, "relay", now_);
  registry_.disconnected(id_of('z'), "shop-1");
  EXPECT_EQ(state("shop-1"), State::online);
  registry_.disconnected(id_of('a'), "shop-1");
  relayed.down = true;
  registry_.reported(relayed, "relay", now_);
  EXPECT_THAT(names({.state = State::away}), ElementsAre("shop-1", "shop-2"));
}

TEST_F(RegistryTest, TwoNodesWithOneNameAreNoticedButANewInstallationIsNot) {
  for (const char id : {'a', 'b', 'b'}) {
    pass(2s);
    registry_.reported(report("shop-1", id), {}, now_);
  }
  EXPECT_LT(row("shop-1").shared_until, now_);
  pass(2s);
  registry_.reported(report("shop-1", 'a'), {}, now_);
  EXPECT_GT(row("shop-1").shared_until, now_);
}

TEST_F(RegistryTest, AFullRegistryRefusesNewNamesAndDeletesNoWatchedGateway) {
  start(registry_, 10);
  for (int i = 0; i < 12; ++i)
    registry_.reported(report((i < 5 ? "shop-" : "lab-") + std::to_string(i)), "relay", now_);
  EXPECT_EQ(registry_.rows().size(), 10u);
  EXPECT_EQ(registry_.refused(), 2u);
  EXPECT_TRUE(registry_.full(now_));
  pass(Registry::kKeepCrowded + 1s);
  EXPECT_THAT(names({}), ElementsAre("shop-0", "shop-1", "shop-2", "shop-3", "shop-4"));
  EXPECT_EQ(registry_.take_unstored(SIZE_MAX, false, now_).deleted.size(), 5u);
  EXPECT_FALSE(registry_.full(now_));
}

TEST_F(RegistryTest, ReportsOfAHealthyGatewayRarelyReachTheDiskButItsLastOneDoes) {
  size_t writes = 0;
  for (Duration time{}; time < 1h; time += 5s) {
    registry_.reported(report("lab"), {}, now_);
    writes += unstored();
    pass(5s);
  }
  EXPECT_EQ(writes, static_cast<size_t>(1h / Registry::kStoreEvery));
  pass(Registry::kAwayAfter);
  EXPECT_EQ(unstored(), 1u);
  pass(24h);
  EXPECT_EQ(unstored(), 0u);
}

TEST_F(RegistryTest, TheNewestContactOfAnyNodeCountsAndCopiesDoNotAdvanceIt) {
  Registry other;
  start(other);
  registry_.reported(report("shop-1"), {}, now_);
  pass(10min);
  other.reported(report("shop-1"), {}, now_);
  const Instant contact = now_;
  for (int round = 0; round < 100; ++round) {
    registry_.merge(copy_of(other.rows().at("shop-1"), 1s), now_ + 1s);
    other.merge(copy_of(row("shop-1"), 500ms), now_ + 500ms);
    now_ += 100ms;
  }
  EXPECT_EQ(state("shop-1"), State::online);
  EXPECT_EQ(other.rows().at("shop-1").contact, contact);
  EXPECT_EQ(row("shop-1").contact, contact + 1s);
}

TEST_F(RegistryTest, AGatewayThatOneNodeForgetsIsForgottenByAll) {
  Registry other;
  start(other);
  registry_.reported(report("shop-1"), {}, now_);
  other.merge(copy_of(row("shop-1")), now_);
  pass(1h);
  const Gateway stale = copy_of(other.rows().at("shop-1"), 2h);  // its clock was set back
  registry_.forget("shop-1", now_);
  other.merge(copy_of(row("shop-1")), now_);
  registry_.merge(stale, now_ + 2h);
  EXPECT_TRUE(other.is_forgotten("shop-1"));
  EXPECT_TRUE(registry_.is_forgotten("shop-1"));
  pass(Registry::kKeepForgotten + 1s);
  EXPECT_THAT(registry_.rows(), IsEmpty());
}

TEST_F(RegistryTest, ListsAndGroupsHaveTheWorstGatewaysFirst) {
  link::Report behind = report("Behind", 'b'), alarmed = report("alarmed", 'c'), newer = report("newer", 'd');
  behind.routes = {{.lag_ms = 90'000}, {.waiting_bytes = UINT64_MAX, .lag_ms = UINT64_MAX}};
  alarmed.state = {.version = "0.9.0", .disk_free_bytes = 5, .alarms_count = 1};
  newer.state = {.version = "0.10.0", .disk_free_bytes = 7};
  registry_.reported(report("shop-1"), "relay", now_);
  pass(6min);
  for (const link::Report& each : {behind, alarmed, newer}) registry_.reported(each, {}, now_);
  EXPECT_THAT(names({.order = Order::urgency}), ElementsAre("shop-1", "alarmed", "Behind", "newer"));
  EXPECT_THAT(names({.order = Order::version}), ElementsAre("Behind", "shop-1", "alarmed", "newer"));
  EXPECT_THAT(names({.order = Order::disk}), ElementsAre("alarmed", "newer", "Behind", "shop-1"));
  EXPECT_THAT(names({.part = "bEH"}), ElementsAre("Behind"));
  EXPECT_THAT(names({.mask = "*e*", .via = "", .after = "Behind"}), ElementsAre("alarmed", "newer"));
  const std::vector<Group> relays = groups(registry_, GroupBy::relay, {now_, {}});
  ASSERT_EQ(relays.size(), 2u);
  EXPECT_EQ(std::tuple(relays[0].name, relays[0].silent), std::tuple("relay", 1u));
  EXPECT_EQ(std::tuple(relays[1].online, relays[1].alarmed, relays[1].behind), std::tuple(3u, 1u, 1u));
}

}  // namespace
}  // namespace ph::fleet
