// Seeds of the link simulation. seeds.h describes the environment.
#include <gtest/gtest.h>

#include "sim/link_sim.h"
#include "sim/seeds.h"

namespace ph::link_sim {
namespace {

using sim::for_each_seed, sim::kSimCommand, sim::number_from, sim::seed_range;

/// A violation is a failure of the test, and has an empty outcome.
Outcome run_link(uint64_t seed, const Profile& profile) {
  try {
    const Outcome outcome = World(seed, profile).run();
    sim::print_trace(outcome.fingerprint);
    return outcome;
  } catch (const Violation& v) {
    ADD_FAILURE() << v.what();
    return {};
  }
}

}  // namespace

TEST(LinkSim, nothing_is_lost_and_nothing_is_doubled) {
  const sim::SeedRange seeds = seed_range(number_from("PH_SIM_SEEDS", 400));
  Outcome sum;
  for_each_seed(kSimCommand, seeds, [&](uint64_t seed) {
    const Outcome o = run_link(seed, Profile::of_seed(seed));
    sum.units += o.units;
    sum.published += o.published;
    sum.extra_copies += o.extra_copies;
    sum.rerouted += o.rerouted;
    sum.duplicates += o.duplicates;
    sum.dead_letters += o.dead_letters;
    sum.sender_crashes += o.sender_crashes;
    sum.receiver_crashes += o.receiver_crashes;
    sum.connections += o.connections;
    sum.holds += o.holds;
    sum.failed_groups += o.failed_groups;
    sum.late_bytes += o.late_bytes;
  });
  std::printf(
      "%llu seeds: %llu events written, %llu published, %llu of them further copies (%llu rerouted unasked), %llu "
      "known "
      "duplicates, %llu dead letters; %llu sender and %llu receiver crashes, %llu connections, %llu holds, %llu failed "
      "commits, %llu frames after their connection\n",
      static_cast<unsigned long long>(seeds.end - seeds.first), static_cast<unsigned long long>(sum.units),
      static_cast<unsigned long long>(sum.published), static_cast<unsigned long long>(sum.extra_copies),
      static_cast<unsigned long long>(sum.rerouted), static_cast<unsigned long long>(sum.duplicates),
      static_cast<unsigned long long>(sum.dead_letters), static_cast<unsigned long long>(sum.sender_crashes),
      static_cast<unsigned long long>(sum.receiver_crashes), static_cast<unsigned long long>(sum.connections),
      static_cast<unsigned long long>(sum.holds), static_cast<unsigned long long>(sum.failed_groups),
      static_cast<unsigned long long>(sum.late_bytes));
  if (seeds.end - seeds.first < 100) return;
  // The simulation must cause the faults of this test.
  EXPECT_GT(sum.extra_copies, 0u);
  EXPECT_GT(sum.duplicates, 0u);
  EXPECT_GT(sum.dead_letters, 0u);
  EXPECT_GT(sum.holds, 0u);
  EXPECT_GT(sum.failed_groups, 0u);
  EXPECT_GT(sum.late_bytes, 0u);
}

TEST(LinkSim, with_receivers_that_can_be_asked_nothing_is_even_maybe_doubled) {
  for_each_seed(kSimCommand, seed_range(number_from("PH_SIM_SEEDS", 400) / 4), [](uint64_t seed) {
    const Outcome o = run_link(seed, Profile::receivers_stay(seed));
    EXPECT_EQ(o.rerouted, 0u);
    EXPECT_EQ(o.extra_copies, 0u);
  });
}

TEST(LinkSim, held_streams_and_failed_commits_never_end_a_connection) {
  for_each_seed(kSimCommand, seed_range(number_from("PH_SIM_SEEDS", 400) / 4), [](uint64_t seed) {
    const Profile profile = Profile::connections_stay(seed);
    const Outcome o = run_link(seed, profile);
    EXPECT_EQ(o.connections, profile.receivers);
    EXPECT_EQ(o.extra_copies + o.duplicates, 0u);
  });
}

TEST(LinkSim, a_seed_repeats_exactly) {
  for_each_seed(kSimCommand, seed_range(3), [](uint64_t seed) {
    EXPECT_EQ(run_link(seed, Profile::of_seed(seed)).fingerprint, run_link(seed, Profile::of_seed(seed)).fingerprint);
  });
}

}  // namespace ph::link_sim
