// Rollouts in the simulator: three managers with the product's scheduler and tables, over the model of etcd. The
// gateways are models that use the product's check of plans. The checks use only facts that gateways can observe.
#include <gtest/gtest.h>

#include <array>

#include "service/fleet/rollout_changes.h"
#include "service/fleet/scheduler.h"
#include "sim/cluster_tables.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

using fleet::Phase;

class FleetSim : public TableCluster {
 public:
  static constexpr size_t kManagers = 3, kGateways = 30;
  /// The waves end after 1, 4 and 10 gateways. One failure is tolerated.
  static inline const fleet::WaveRules kRules{{{1, false}, {10, true}, {6, false}}, {1, false}, 4, 60'000};

  struct Gateway {
    std::string name;
    fleet::Progress progress;
    bool off = false;
    std::vector<std::string> received;  // plans
  };

  explicit FleetSim(uint64_t seed) : TableCluster(seed, kManagers, 0) {
    for (size_t i = 0; i < kManagers; ++i) restart(i);
    PH_ASSERT(converges(), "a cluster without faults forms");
    for (size_t i = 0; i < kGateways; ++i) gateways[i].name = "gw-" + std::to_string(i);
    tick();
  }

  void restart(size_t node) {
    cut_power(node);
    start(node);
    attach(node);
    schedulers_[node].emplace(store(node), no_contacts_, members[node].run->loop);
  }

  bool change(const std::function<void(table::Done)>& begin) {
    const auto outcome = std::make_shared<std::optional<bool>>();
    begin([outcome](const Result<>& result) { *outcome = result.has_value(); });
    world.run_until([&] { return outcome->has_value(); }, 10s, 1ms);
    return *outcome == true;
  }

  bool apply(uint64_t serial) {
    fleet::GroupBundle group{"all", serial, kRules};
    for (const Gateway& each : gateways)
      group.plans.push_back(
          peer::pack(fleet::SignedPlan{peer::pack(fleet::Plan{.name = each.name, .serial = serial}), "signed"}));
    applied = ended = 0;
    return change([&](table::Done done) {
      fleet::begin_rollouts(store(0), {{group}}, [](const std::string&) { return true; }, std::move(done));
    });
  }

  /// A relay offers each gateway its first plan again.
  void replay() {
    for (Gateway& each : gateways)
      if (!each.received.empty()) take(each, std::string(each.received.front()));
  }

  std::string_view state() const {
    return fleet::decode_row<fleet::Rollout>(&etcd.rows().at(std::string(fleet::kRolloutPrefix) + "all"))->state_name();
  }
  bool reaches(std::string_view wanted) {
    return world.run_until([&] { return state() == wanted; }, 10min, 1s);
  }

  std::array<Gateway, kGateways> gateways;
  size_t good = SIZE_MAX;  // the gateways that apply after so many others revert
  size_t applied = 0, ended = 0;
  double answers_lost = 0;

 private:
  /// The gateways ask at the same moment, so that the managers race.
  void tick() {
    world.after(2s, nullptr, [this] { tick(); });
    for (auto& scheduler : schedulers_) scheduler->sweep();
    for (Gateway& each : gateways)
      if (!each.off) ask(each);
  }

  void ask(Gateway& gateway) {
    const fleet::Progress sent = gateway.progress;
    schedulers_[world.random().below(kManagers)]->report(
        gateway.name, sent, [this, &gateway, sent](const link::Answer& answer) {
          if (!answer.ok() || gateway.off || world.random().chance(answers_lost)) return;
          const auto orders = peer::unpack<fleet::Orders>(answer.body).value();
          if (!orders.plan.empty()) return take(gateway, orders.plan);
          if (orders.proceed && sent.phase == Phase::ready && gateway.progress.phase == Phase::ready)
            carry_out(gateway);
        });
  }

  static void take(Gateway& gateway, const std::string& bytes) {
    const auto plan = fleet::accept_plan(
        bytes, [](ByteView, ByteView mark) { return mark == "signed"; }, gateway.name, gateway.progress.serial);
    if (!plan) return;
    EXPECT_EQ(std::ranges::count(gateway.received, bytes), 0) << gateway.name << " has taken a plan twice";
    gateway.received.push_back(bytes);
    gateway.progress = {plan->serial, Phase::ready};
  }

  void carry_out(Gateway& gateway) {
    for (const size_t wave_end : {1, 4, 10})
      EXPECT_TRUE(applied < wave_end || ended >= wave_end) << "a wave has begun before the end of the previous one";
    EXPECT_LT(applied - ended, kRules.at_once);
    gateway.progress.phase = Phase::applying;
    world.after(world.random().jitter(6s), nullptr, [this, &gateway, fails = applied++ >= good] {
      gateway.progress.phase = fails ? Phase::reverted : Phase::done;
      ++ended;
    });
  }

  fleet::Registry no_contacts_;
  std::array<std::optional<fleet::Scheduler>, kManagers> schedulers_;
};

class RolloutScenario : public testing::Test, RunningSeed, protected FleetSim {
 protected:
  RolloutScenario() : RunningSeed(kClusterCommand, 1), FleetSim(1) {}

  /// Turns off the first gateway that reaches the phase.
  Gateway& turn_off_at(Phase phase) {
    const auto first = [&] {
      return std::ranges::find(gateways, phase, [](const Gateway& each) { return each.progress.phase; });
    };
    PH_ASSERT(world.run_until([&] { return first() != gateways.end(); }, 1min), "a gateway gets a place");
    first()->off = true;
    return *first();
  }
};

TEST_F(RolloutScenario, managers_give_each_place_once) {
  ASSERT_TRUE(apply(1));
  EXPECT_TRUE(reaches("finished"));
  EXPECT_EQ(applied, kGateways);
}

TEST_F(RolloutScenario, one_failure_stops_the_first_wave_also_after_a_resume) {
  good = 0;
  ASSERT_TRUE(apply(1));
  world.run_for(1min);
  for (size_t i = 0; i < kManagers; ++i) restart(i);
  world.run_for(1min);
  EXPECT_EQ(applied, 1U);
  ASSERT_TRUE(change([&](table::Done done) {
    fleet::set_rollout_state(store(1), "all", fleet::Rollout::State::running, std::move(done));
  }));
  world.run_for(1min);
  EXPECT_EQ(applied, 2U);
  EXPECT_EQ(state(), "stopped");
}

TEST_F(RolloutScenario, failures_beyond_the_maximum_stop_a_later_wave) {
  good = 2;
  ASSERT_TRUE(apply(1));
  world.run_for(2min);
  EXPECT_EQ(state(), "stopped");
  EXPECT_EQ(applied, 4U);
}

TEST_F(RolloutScenario, silence_before_the_change_returns_the_place) {
  ASSERT_TRUE(apply(1));
  Gateway& absent = turn_off_at(Phase::ready);
  ASSERT_TRUE(world.run_until([&] { return ended == kGateways - 1; }, 10min));
  absent.off = false;
  good = 0;  // one failure is tolerated now
  EXPECT_TRUE(reaches("finished"));
}

TEST_F(RolloutScenario, silence_after_the_change_is_a_failure) {
  ASSERT_TRUE(apply(1));
  Gateway& lost = turn_off_at(Phase::applying);
  ASSERT_TRUE(reaches("stopped"));
  lost.off = false;
  world.run_for(1min);
  EXPECT_EQ(applied, 1U);
}

TEST_F(RolloutScenario, outage_of_the_managers_is_no_silence) {
  ASSERT_TRUE(apply(1));
  Gateway& waiting = turn_off_at(Phase::applying);
  for (Member& each : members) each.cut = true;
  world.run_for(2min);
  for (Member& each : members) each.cut = false;
  world.run_for(20s);
  waiting.off = false;
  EXPECT_TRUE(reaches("finished"));
}

TEST_F(RolloutScenario, old_plans_are_refused) {
  ASSERT_TRUE(apply(1) && reaches("finished") && apply(2) && reaches("finished"));
  replay();
  for (const Gateway& each : gateways) EXPECT_EQ(each.progress.serial, 2U);
  EXPECT_FALSE(apply(1));
}

TEST(RolloutSeeds, keep_all_promises) {
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 10)), [](uint64_t seed) {
    FleetSim sim(seed);
    Random& random = sim.world.random();
    sim.good = std::array<size_t, 4>{0, 2, 12, SIZE_MAX}[seed % 4];
    ASSERT_TRUE(sim.apply(1));
    sim.etcd.faults = EtcdModel::Faults::of(random);
    sim.answers_lost = 0.1;
    for (int fault = 0; fault < 20; ++fault) {
      const size_t node = random.below(FleetSim::kManagers);
      sim.members[node].cut = random.chance(0.3);
      if (random.chance(0.3)) sim.restart(node);
      sim.replay();
      sim.world.run_for(random.jitter(5s));
    }
    for (auto& member : sim.members) member.cut = false;
    sim.etcd.faults = {};
    ASSERT_TRUE(sim.reaches(sim.good == SIZE_MAX ? "finished" : "stopped"));
    sim.world.run_for(30s);
    if (sim.good == SIZE_MAX)
      EXPECT_EQ(sim.applied, FleetSim::kGateways);
    else  // the tolerated failure, and the gateways that were under way at the next one
      EXPECT_LE(sim.applied, sim.good == 0 ? 1 : sim.good + 1 + FleetSim::kRules.at_once);
  });
}

}  // namespace
}  // namespace ph::sim
