// The seeds of the simulators. Without these variables, each test has fixed seeds.
//
//   PH_SIM_FIRST=N   the first seed of each range
//   PH_SIM_SEEDS=N   the number of seeds; some tests run a multiple or a part of it
//   PH_SIM_SEED=N    this seed alone
//   PH_SIM_GO_ON=1   continues after a failed seed
//   PH_SIM_LOG=1     prints the logs of the nodes
//   PH_SIM_TRACE=1   prints each frame of link_sim.h
//   PH_SIM_HASH=1    prints a hash of each run, which is equal for equal runs
#pragma once

#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string>

#include <gtest/gtest.h>

#include <unistd.h>

#include "base/log.h"

namespace ph::sim {

/// The commands that run a seed of sim_test and of cluster_sim_test.
inline constexpr const char* kSimCommand = "tools/dev sim --seed ";
inline constexpr const char* kClusterCommand = "tools/dev sim --cluster --seed ";

inline std::string running_command;

/// Prints the command of the seed when the program crashes or a run takes too long.
inline void print_seed(int) {
  std::fprintf(stderr, "\n%s\n", running_command.c_str());
  std::signal(SIGABRT, SIG_DFL);
  std::abort();
}

inline uint64_t number_from(const char* variable, uint64_t fallback) {
  const char* text = std::getenv(variable);
  return text ? std::strtoull(text, nullptr, 10) : fallback;
}

/// While it exists, each failure prints the command that repeats the seed, and a run has 300 s of real time.
class RunningSeed {
 public:
  RunningSeed(const char* command, uint64_t seed)
      : trace_(__FILE__, __LINE__, running_command = "again: " + (command + std::to_string(seed))) {
    log_configure(std::getenv("PH_SIM_LOG") ? LogLevel::debug : LogLevel::off, false);
    std::signal(SIGABRT, print_seed);
    std::signal(SIGALRM, print_seed);
#ifndef __SANITIZE_ADDRESS__  // the sanitizer's own report has more
    std::signal(SIGSEGV, print_seed);
#endif
    alarm(300);
  }
  ~RunningSeed() { alarm(0); }

 private:
  testing::ScopedTrace trace_;
};

struct SeedRange {
  uint64_t first = 0;
  uint64_t end = 0;
};

inline SeedRange seed_range(uint64_t count, uint64_t first = 1) {
  first = number_from("PH_SIM_SEED", number_from("PH_SIM_FIRST", first));
  return {first, first + (std::getenv("PH_SIM_SEED") ? 1 : count)};
}

/// Calls `run` for each seed until one fails.
template <class Run>
void for_each_seed(const char* command, SeedRange seeds, const Run& run) {
  for (uint64_t seed = seeds.first; seed < seeds.end; ++seed) {
    const RunningSeed running(command, seed);
    run(seed);
    if (testing::Test::HasFailure() && !std::getenv("PH_SIM_GO_ON")) return;
  }
}

inline void print_trace(uint64_t trace) {
  if (!std::getenv("PH_SIM_HASH")) return;
  const testing::TestInfo& test = *testing::UnitTest::GetInstance()->current_test_info();
  std::printf("trace %016llx of %s.%s; %s\n", static_cast<unsigned long long>(trace), test.test_suite_name(),
              test.name(), running_command.c_str());
}

}  // namespace ph::sim
