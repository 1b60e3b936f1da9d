// Rollouts in the simulator: three managers with the product's scheduler and tables, over the model of etcd. The
// gateways are models that use the product's check of plans. The checks use only facts that gateways can observe.
#include <gtest/gtest.h>

#include <array>
#include <set>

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
    bool broken = false;                // it reverts each plan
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

  /// Plans with the same `content` are equal; 0: the signer has not said so.
  bool apply(uint64_t serial, uint64_t content = 0) {
    fleet::GroupBundle group{"all", serial, kRules};
    if (content != 0) group.content = std::to_string(content);
    for (const Gateway& each : gateways)
      group.plans.push_back(peer::pack(fleet::SignedPlan{
          peer::pack(fleet::Plan{.name = each.name, .serial = serial, .configuration = template_of(content)}),
          "signed"}));
    if (content == 0 || std::exchange(content_, content) != content) applied = ended = 0, serial_ = serial;
    return change([&](table::Done done) {
      fleet::begin_rollouts(store(0), {{group}}, [](const std::string&) { return true; }, std::move(done));
    });
  }

  bool set(fleet::Rollout::State state) {
    return change([&](table::Done done) { fleet::set_rollout_state(store(1), "all", state, std::move(done)); });
  }
  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(world.wall())); }

  /// A relay offers each gateway its first plan again.
  void replay() {
    for (Gateway& each : gateways)
      if (!each.received.empty()) take(each, std::string(each.received.front()));
  }

  std::string_view state() const {
    return fleet::decode_row<fleet::Rollout>(&etcd.rows().at(std::string(fleet::kRolloutPrefix) + "all"))->state_name();
  }
  std::string account() const {
    const auto rollout = fleet::decode_row<fleet::Rollout>(&etcd.rows().at(std::string(fleet::kRolloutPrefix) + "all"));
    std::string out = std::string(state()) + " " + std::to_string(serial_) + " " + rollout.value().reason + ":";
    for (const Gateway& each : gateways)
      out += " " + std::to_string(each.progress.serial) + " " + std::string(name_of(each.progress.phase));
    return out;
  }

  bool reaches(std::string_view wanted) {
    return world.run_until([&] { return state() == wanted; }, 10min, 1s);
  }

  std::array<Gateway, kGateways> gateways;
  size_t good = SIZE_MAX;  // the gateways that apply after so many others revert
  size_t applied = 0, ended = 0;
  double answers_lost = 0;
  Duration soak{};
  bool repeats_plans = false;     // the agents are of a release that can
  std::set<std::string> changed;  // names

 private:
  static std::string template_of(uint64_t content) {
    if (content == 0) return "";
    const std::string number = std::to_string(content);
    return std::string(64 - number.size(), '0') + number;
  }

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
          if (!orders.plan.empty()) return take(gateway, orders.plan, repeats_plans ? orders.attempt : 0);
          if (orders.proceed && sent.phase == Phase::ready && gateway.progress.phase == Phase::ready)
            carry_out(gateway);
        });
  }

  static void take(Gateway& gateway, const std::string& bytes, uint32_t attempt = 0) {
    const bool again = is_failure(gateway.progress.phase) && attempt > gateway.progress.attempt;
    const auto plan = fleet::accept_plan(
        bytes, [](ByteView, ByteView mark) { return mark == "signed"; }, gateway.name,
        gateway.progress.serial - (again ? 1 : 0));
    if (!plan) return;
    EXPECT_TRUE(again || std::ranges::count(gateway.received, bytes) == 0) << gateway.name << " has taken a plan twice";
    gateway.received.push_back(bytes);
    gateway.progress = {plan->serial, Phase::ready, {}, false, gateway.progress.holdings, attempt};
  }

  void carry_out(Gateway& gateway) {
    changed.insert(gateway.name);
    if (!gateway.progress.holdings.empty()) {  // a new gateway, which is in no wave
      gateway.progress.phase = Phase::done;
      return;
    }
    for (const size_t wave_end : {1, 4, 10})
      EXPECT_TRUE(applied < wave_end || ended >= wave_end) << "a wave has begun before the end of the previous one";
    EXPECT_LT(applied - ended, kRules.at_once);
    gateway.progress.phase = Phase::applying;
    const bool fails = applied++ >= good || gateway.broken;
    world.after(world.random().jitter(6s), nullptr, [this, &gateway, fails, serial = gateway.progress.serial] {
      if (gateway.progress.serial != serial) return;
      gateway.progress.phase = Phase::soaking;
      world.after(soak, nullptr, [this, &gateway, fails, serial] {
        if (gateway.progress.serial != serial) return;
        gateway.progress.phase = fails ? Phase::reverted : Phase::done;
        ended += serial == serial_ ? 1 : 0;
      });
    });
  }

  uint64_t serial_ = 0;
  uint64_t content_ = 0;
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
  ASSERT_TRUE(set(fleet::Rollout::State::running));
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

TEST_F(RolloutScenario, a_resume_tries_the_failed_gateway_again) {
  repeats_plans = true;
  for (Gateway& each : gateways) each.broken = true;
  ASSERT_TRUE(apply(now(), 1) && reaches("stopped"));
  ASSERT_TRUE(apply(now(), 1));
  EXPECT_EQ(state(), "stopped");
  for (Gateway& each : gateways) each.broken = false;
  applied = ended = 0;
  ASSERT_TRUE(set(fleet::Rollout::State::running) && reaches("finished"));
  for (const Gateway& each : gateways) EXPECT_EQ(each.progress.phase, Phase::done) << each.name;
}

TEST_F(RolloutScenario, a_silent_canary_is_replaced) {
  soak = 1h;
  ASSERT_TRUE(apply(now(), 1));
  turn_off_at(Phase::soaking);
  soak = 0s;
  ASSERT_TRUE(apply(now(), 2));
  world.run_for(50s);
  EXPECT_EQ(changed.size(), 1U);
  EXPECT_TRUE(world.run_until([&] { return ended == kGateways - 1; }, 10min));
}

TEST_F(RolloutScenario, new_gateways_take_no_wave_and_prove_nothing) {
  soak = 1h;
  for (size_t i = 2; i < kGateways; ++i) gateways[i].progress.holdings = peer::pack(fleet::Holdings{.is_new = true});
  ASSERT_TRUE(apply(now(), 1));
  world.run_for(5min);
  EXPECT_EQ(changed.size(), kGateways - 1);
  EXPECT_EQ(applied, 1U);
}

/// An operator and a pipeline sign and pause at random while the canary soaks.
TEST(RolloutSeeds, an_unproven_plan_reaches_only_the_canary) {
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 10)), [](uint64_t seed) {
    FleetSim sim(seed);
    Random& random = sim.world.random();
    sim.soak = 20min;
    sim.answers_lost = 0.3;
    bool paused = false;
    uint64_t content = 1;
    ASSERT_TRUE(sim.apply(sim.now(), content));
    for (int step = 0; step < 20; ++step) {
      sim.world.run_for(1s + random.jitter(10s));
      if (random.chance(0.3)) {
        paused = !paused;
        ASSERT_TRUE(sim.set(paused ? fleet::Rollout::State::paused : fleet::Rollout::State::running));
      } else {
        content += random.below(2);
        ASSERT_TRUE(sim.apply(sim.now(), content));
      }
      sim.world.run_for(100ms);
      ASSERT_EQ(sim.state(), paused ? "paused" : "running");
      ASSERT_LE(sim.changed.size(), 1U);
    }
    sim.soak = 0s;
    ASSERT_TRUE(sim.set(fleet::Rollout::State::running) && sim.apply(sim.now(), content + 1));
    EXPECT_TRUE(sim.reaches("finished")) << sim.account();
  });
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
