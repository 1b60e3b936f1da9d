// The broker over simulated time, disks and networks: broker_sim.h. seeds.h describes the environment.
#include "sim/broker_sim.h"

#include <gtest/gtest.h>

#include "sim/seeds.h"

namespace ph::sim {
namespace {

/// Returns the failed checks, with a description of the run; empty: success.
std::string run_broker(uint64_t seed, BrokerShape shape) {
  BrokerSim sim(seed, std::move(shape));
  std::string out;
  for (const auto& what : sim.run()) out += what + "\n";
  print_trace(sim.world().trace());
  return out.empty() ? out : out + sim.describe();
}

BrokerShape shape_of(uint64_t seed) {
  Random random(seed ^ 0xB20CE2);
  return random_broker_shape(random);
}

TEST(BrokerSim, without_faults_every_message_arrives) {
  BrokerShape shape;
  shape.faults = false;
  shape.load = 5s;
  for_each_seed(kSimCommand, seed_range(1), [&](uint64_t seed) { EXPECT_EQ(run_broker(seed, shape), ""); });
}

TEST(BrokerSim, reloads_lose_nothing_and_repeat_nothing) {
  BrokerShape shape;
  shape.faults = false;
  shape.reloads = true;
  for_each_seed(kSimCommand, seed_range(10), [&](uint64_t seed) {
    shape.far = seed % 3 == 0;
    EXPECT_EQ(run_broker(seed, shape), "");
  });
}

TEST(BrokerSim, acknowledged_messages_survive_crashes_power_cuts_and_disk_faults) {
  // These runs are short, so there are more of them than of the event plane.
  for_each_seed(kSimCommand, seed_range(4 * number_from("PH_SIM_SEEDS", 50)),
                [](uint64_t seed) { EXPECT_EQ(run_broker(seed, shape_of(seed)), ""); });
}

/// The seeds are fixed, because not every run has a power cut at the right moment.
TEST(BrokerSim, disks_that_lie_are_found_out) {
  size_t found = 0;
  for (uint64_t seed = 1; seed <= 5; ++seed) {
    const RunningSeed running(kSimCommand, seed);
    BrokerShape shape = shape_of(seed);
    shape.lying_disks = true;
    found += !run_broker(seed, shape).empty();
  }
  EXPECT_GE(found, 3u);
}

TEST(BrokerSim, the_same_seed_is_the_same_run) {
  const auto trace = [](uint64_t seed) {
    BrokerSim sim(seed, shape_of(seed));
    sim.run();
    return std::pair(sim.world().trace(), sim.describe());
  };
  for_each_seed(kSimCommand, seed_range(1, 7), [&](uint64_t seed) { EXPECT_EQ(trace(seed), trace(seed)); });
}

}  // namespace
}  // namespace ph::sim
