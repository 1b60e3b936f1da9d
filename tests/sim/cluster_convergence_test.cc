// A fleet converges: three managers with the product's desk and records, over the model of etcd. The gateways are
// models of the agent, half of them spares that report no holdings. The checks compare the texts that they have with
// those that were signed.
#include <gtest/gtest.h>

#include <array>

#include "service/fleet/alarms.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/desk.h"
#include "service/fleet/rollout_changes.h"
#include "service/fleet/rollout_diff.h"
#include "sim/cluster_tables.h"
#include "sim/seeds.h"
#include "support/plain_crypto.h"

namespace ph::sim {
namespace {

using fleet::Phase;

class ConvergenceSim : public TableCluster {
 public:
  static constexpr size_t kManagers = 3, kGateways = 8;
  static constexpr Duration kSoak = 20s;

  /// In a plan, an empty text changes nothing.
  struct Content {
    std::string configuration, version, key;
    bool operator==(const Content&) const = default;
  };
  struct Gateway {
    std::string name;
    bool old = false, off = false, edited = false;
    Content has;
    fleet::Progress progress;
    fleet::Plan plan;
    Instant soak_end{};
    std::vector<std::string> tried;  // configurations
  };

  explicit ConvergenceSim(uint64_t seed) : TableCluster(seed, kManagers, 0) {
    settings_.manager.emplace();
    for (size_t i = 0; i < kManagers; ++i) restart(i);
    PH_ASSERT(converges(), "a cluster without faults forms");
    for (size_t i = 0; i < kGateways; ++i) replace(i);
    tick();
  }

  void restart(size_t node) {
    managers_[node].reset();
    cut_power(node);
    start(node);
    attach(node);
    managers_[node].emplace(*this, *members[node].run);
  }
  void replace(size_t i) { gateways[i] = {.name = "gw-" + std::to_string(i), .old = i % 2 == 1}; }

  /// Repeats the command until it succeeds, as an operator does.
  void apply(const Content& content, size_t count = kGateways, const std::string& name = "all", bool rollback = false) {
    fleet::GroupBundle group{name, ++serial, {{{1, false}, {2, false}}, {0, false}, 4, 600'000}};
    fleet::Plan plan = plan_of(content);
    plan.serial = serial;
    plan.rollback = rollback;
    if (!rollback && !content.configuration.empty()) group.documents = {{plan.configuration, content.configuration}};
    for (size_t i = 0; i < count; ++i) {
      plan.name = gateways[i].name;
      group.plans.push_back(peer::pack(fleet::SignedPlan{peer::pack(plan), "signed"}));
    }
    change([&](table::Done done) {
      fleet::begin_rollouts(store(0), {{group}}, [](const std::string&) { return true; }, std::move(done));
    });
  }
  void withdraw() {
    change([&](table::Done done) {
      fleet::set_rollout_state(store(0), "all", fleet::Rollout::State::withdrawn, std::move(done));
    });
  }
  void roll_back() {
    const std::string good = fleet::last_good_plans(store(0), "all", rollout()).plans.at(0);
    apply({fleet::find_document(store(0), fleet::read_plan(good)->configuration).value()}, kGateways, "all", true);
  }
  void roll_out(const Content& content) {
    apply(content);
    settle();
  }
  void settle() { world.run_for(4min); }

  fleet::Rollout rollout() { return fleet::course_of(store(0), gateways[0].name).current.value().rollout; }
  size_t having(const Content& content) const { return std::ranges::count(gateways, content, &Gateway::has); }
  size_t tries(const std::string& configuration) const {
    return std::ranges::count_if(
        gateways, [&](const Gateway& each) { return std::ranges::count(each.tried, configuration) > 0; });
  }
  /// Returns the kinds of the lasting differences at a manager that takes no commands.
  std::string differences(size_t i) const {
    std::string out;
    for (const fleet::Difference& each : managers_[1]->registry.find(gateways[i].name)->record.differences)
      if (each.lasts == fleet::Difference::Lasts::now) out += each.kind;
    return out;
  }
  size_t alarms() const {
    const Loop& loop = members[1].run->loop;
    std::vector<admin::Alarm> out;
    fleet::add_alarms(managers_[1]->registry, {loop.now(), loop.wall_now()}, out);
    return out.size();
  }

  std::array<Gateway, kGateways> gateways;
  uint64_t serial = 0;
  size_t tolerant = 0;  // so many gateways keep the configuration "bad"
  double answers_lost = 0;

 private:
  struct Manager {
    Manager(ConvergenceSim& sim, Run& run)
        : revocations(run.store, sim.crypto_, [] {}),
          enrolments(run.store, sim.crypto_, {jobs, run.loop}, revocations),
          desk({run.store,
                registry,
                sim.crypto_,
                {jobs, run.loop},
                enrolments,
                revocations,
                [&sim]() -> const settings::Fleet& { return sim.settings_; },
                nullptr}) {}
    test::LoopJobs jobs;
    fleet::Registry registry;
    fleet::Revocations revocations;
    fleet::Enrolments enrolments;
    fleet::Desk desk;
  };

  void change(const std::function<void(table::Done)>& begin) {
    for (int attempt = 0; attempt < 50; ++attempt) {
      const auto outcome = std::make_shared<std::optional<bool>>();
      begin([outcome](const Result<>& result) { *outcome = result.has_value(); });
      world.run_until([&] { return outcome->has_value(); }, 1min, 1ms);
      if (*outcome == true) return;
      world.run_for(1s);
    }
    ADD_FAILURE() << "the managers refuse the change";
  }

  fleet::Plan plan_of(const Content& content) const {
    fleet::Plan out;
    if (!content.configuration.empty()) out.configuration = fleet::digest_of(crypto_, content.configuration);
    if (!content.version.empty())
      out.updates = {{fleet::digest_of(crypto_, content.version), content.version, "arm64"}};
    if (!content.key.empty()) out.trust.keys = {content.key};
    return out;
  }

  Instant now() const { return members[0].run->loop.now(); }

  void tick() {
    world.after(2s, nullptr, [this] { tick(); });
    for (auto& manager : managers_) manager->desk.tick();
    for (Gateway& each : gateways) {
      if (each.off) continue;
      for (size_t i = 0; i < kManagers; ++i)
        managers_[i]->registry.heard(NodeId{{1}}, each.name, "", members[i].run->loop.now());
      if (each.progress.phase == Phase::soaking && now() >= each.soak_end) each.progress.phase = Phase::done;
      report(each);
    }
  }

  void ask(const Gateway& gateway, link::Ask::Kind kind, std::string body,
           const std::function<void(const std::string&)>& take) {
    managers_[world.random().below(kManagers)]->desk.serve(
        {.kind = kind, .origin = gateway.name, .body = std::move(body)},
        [this, &gateway, take, sent = peer::pack(gateway.progress)](const link::Answer& answer) {
          if (answer.ok() && sent == peer::pack(gateway.progress) && !world.random().chance(answers_lost))
            take(answer.body);
        });
  }

  void report(Gateway& gateway) {
    fleet::Progress progress = gateway.progress;
    fleet::Holdings holdings = fleet::holdings_of(plan_of(gateway.has));
    holdings.edited = gateway.edited;
    if (!gateway.old) progress.holdings = peer::pack(holdings);
    ask(gateway, link::Ask::Kind::progress, peer::pack(progress), [this, &gateway, holdings](const std::string& body) {
      const auto orders = peer::unpack<fleet::Orders>(body).value();
      if (!orders.plan.empty()) return take_plan(gateway, orders, holdings);
      if (!orders.proceed || orders.serial != gateway.plan.serial || gateway.progress.phase != Phase::ready) return;
      if (gateway.plan.configuration.empty()) return carry_out(gateway, "");
      ask(gateway, link::Ask::Kind::document, peer::pack(fleet::PieceRequest{gateway.plan.configuration}),
          [this, &gateway](const std::string& text) { carry_out(gateway, text); });
    });
  }

  static void take_plan(Gateway& gateway, const fleet::Orders& orders, const fleet::Holdings& holdings) {
    auto plan = fleet::accept_plan(
        orders.plan, [](ByteView, ByteView mark) { return mark == "signed"; }, gateway.name, gateway.plan.serial);
    gateway.progress = {orders.serial, plan ? Phase::ready : Phase::refused};
    if (!plan) return;
    gateway.plan = std::move(*plan);
    if (gateway.old) return;
    fleet::remove_parts(gateway.plan, orders.outdated);
    if (fleet::lacking(holdings, fleet::holdings_of(gateway.plan)) == 0)
      gateway.progress = {orders.serial, Phase::done, "", true};
  }

  void carry_out(Gateway& gateway, const std::string& configuration) {
    gateway.tried.push_back(configuration);
    gateway.progress.phase = configuration == "bad" && tries("bad") > tolerant ? Phase::reverted : Phase::soaking;
    if (gateway.progress.phase == Phase::reverted) return;
    gateway.soak_end = now() + kSoak;
    if (!configuration.empty()) gateway.has.configuration = configuration;
    if (!gateway.plan.updates.empty()) gateway.has.version = gateway.plan.updates[0].version;
    if (!gateway.plan.trust.empty()) gateway.has.key = gateway.plan.trust.keys[0];
  }

  test::PlainCrypto crypto_;
  settings::Fleet settings_;
  std::array<std::optional<Manager>, kManagers> managers_;
};

class ConvergenceScenario : public testing::Test, RunningSeed, protected ConvergenceSim {
 protected:
  ConvergenceScenario() : RunningSeed(kClusterCommand, 1), ConvergenceSim(1) {}
};

TEST_F(ConvergenceScenario, each_part_keeps_its_last_value) {
  gateways[2].off = gateways[3].off = true;
  roll_out({"plain", "1.9"});
  roll_out({"mask"});
  roll_out({.key = "next"});
  EXPECT_EQ(alarms(), 0U) << "a gateway that is off has no lasting difference";
  replace(0);
  replace(1);
  gateways[2].off = gateways[3].off = false;
  settle();
  EXPECT_EQ(having({"mask", "1.9", "next"}), kGateways);
  EXPECT_EQ(std::ranges::count(gateways[0].tried, "plain"), 0);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(ConvergenceScenario, stopped_plan_is_not_desired) {
  roll_out({"mask"});
  tolerant = 1;
  roll_out({"bad"});
  ASSERT_EQ(having({"bad"}), 1U);
  EXPECT_EQ(alarms(), 1U);
  const size_t kept = std::ranges::find(gateways, Content{"bad"}, &Gateway::has) - gateways.begin();
  EXPECT_EQ(differences(kept), "configuration");
  replace((kept + 1) % kGateways);
  settle();
  EXPECT_EQ(having({"mask"}), kGateways - 1) << "a replacement does not wait for the end of the stop";
  roll_out({.key = "next"});
  EXPECT_EQ(having({"mask", "", "next"}), kGateways - 1);
  roll_back();
  settle();
  EXPECT_EQ(having({"mask", "", "next"}), kGateways);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(ConvergenceScenario, withdrawn_plan_is_desired_only_if_it_was_completed) {
  roll_out({"mask"});
  withdraw();
  gateways[7].off = true;
  roll_out({"cancelled"});
  withdraw();
  replace(0);
  settle();
  EXPECT_EQ(gateways[0].has.configuration, "mask");
  EXPECT_EQ(differences(1), "configuration");
}

TEST_F(ConvergenceScenario, rollback_ends_a_completed_configuration) {
  roll_out({"mask"});
  roll_out({"regretted", "2.0"});
  roll_back();
  roll_back();
  replace(0);
  settle();
  EXPECT_EQ(having({"mask", "2.0"}), kGateways);
}

TEST_F(ConvergenceScenario, unproven_plan_passes_the_waves_of_the_next_one) {
  apply({"mask"});
  roll_out({.key = "next"});
  settle();
  EXPECT_EQ(having({"mask", "", "next"}), kGateways);
  apply({"bad"});
  roll_out({.key = "third"});
  EXPECT_EQ(rollout().state_name(), "stopped");
  EXPECT_EQ(tries("bad"), 1U);
}

TEST_F(ConvergenceScenario, gateway_takes_its_desired_state_to_another_group) {
  roll_out({"mask"});
  apply({.version = "2.0"}, 2, "canaries");
  replace(0);
  settle();
  EXPECT_EQ(having({"mask", "2.0"}), 2U);
  EXPECT_EQ(alarms(), 0U);
}

TEST_F(ConvergenceScenario, unchanged_gateways_neither_soak_nor_count_as_canaries) {
  for (Gateway& each : gateways) each.old = false;
  apply({"mask"}, 5);
  settle();
  EXPECT_EQ(differences(7), "no_plan");
  for (const size_t late : {5, 6, 7}) gateways[late].off = true;
  apply({"mask"});
  world.run_for(6s);
  EXPECT_EQ(rollout().unchanged, 5U);
  for (Gateway& each : gateways) each.off = false;
  world.run_for(kSoak);
  EXPECT_EQ(having({"mask"}), 6U);
  settle();
  EXPECT_EQ(rollout().state_name(), "finished");
}

TEST_F(ConvergenceScenario, edit_and_missing_template_are_differences) {
  apply({"mask"}, 7);
  settle();
  gateways[0].edited = true;
  roll_out({.key = "next"});
  EXPECT_EQ(differences(0), "edited");
  EXPECT_EQ(differences(7), "configuration");
  EXPECT_EQ(alarms(), 2U);
}

TEST_F(ConvergenceScenario, restored_manager_offers_no_older_plan) {
  gateways[0].plan.serial = 5;
  gateways[0].progress = {5, Phase::done};
  roll_out({"older"});
  EXPECT_EQ(rollout().state_name(), "running");
  EXPECT_EQ(differences(0), "plan_unknown");
  serial = 5;
  roll_out({"newer"});
  EXPECT_EQ(having({"newer"}), kGateways);
  EXPECT_EQ(alarms(), 0U);
}

TEST(ConvergenceSeeds, keep_all_promises) {
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 4)), [](uint64_t seed) {
    using Content = ConvergenceSim::Content;
    ConvergenceSim sim(seed);
    Random& random = sim.world.random();
    sim.etcd.faults = EtcdModel::Faults::of(random);
    sim.answers_lost = 0.1;
    Content wanted;
    for (int round = 1; round <= 12; ++round) {
      Content next;
      for (const auto part : {&Content::configuration, &Content::version, &Content::key})
        if (random.chance(0.35)) wanted.*part = next.*part = "1." + std::to_string(round);
      sim.apply(next, ConvergenceSim::kGateways, random.chance(0.3) ? "other" : "all");
      sim.gateways[random.below(ConvergenceSim::kGateways)].off = random.chance(0.5);
      sim.members[2].cut = random.chance(0.3);
      sim.world.run_for(random.jitter(random.chance(0.5) ? 5s : 100s));
      if (random.chance(0.3)) sim.restart(random.below(ConvergenceSim::kManagers));
      if (random.chance(0.5)) sim.replace(random.below(ConvergenceSim::kGateways));
    }
    sim.members[2].cut = false;
    sim.etcd.faults = {};
    for (auto& each : sim.gateways) each.off = false;
    sim.world.run_for(10min);
    EXPECT_EQ(sim.having(wanted), ConvergenceSim::kGateways);
    EXPECT_EQ(sim.alarms(), 0U);
  });
}

}  // namespace
}  // namespace ph::sim
