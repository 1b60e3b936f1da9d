#include "host/fleet/agent_state.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "support/test_machine.h"

namespace ph::host {
namespace {

class AgentInHealthGate : public update::TestMachine {
 protected:
  bool passes(const AgentState& state, const Result<>& runs) {
    const std::string config = machine_.state + "/posthouse.toml";
    std::filesystem::create_directories(machine_.state + "/revisions");
    std::ofstream(AgentState::path(config)) << state.bytes();
    return check_fleet_agent(config, "new", [&] { return runs; }).has_value();
  }
};

TEST_F(AgentInHealthGate, must_begin_the_trial_of_a_planned_version_and_keep_running) {
  AgentState state{.phase = fleet::Phase::applying, .staged = "new", .started = "old"};
  EXPECT_FALSE(passes(state, {}));
  state.started = "new";
  EXPECT_TRUE(passes(state, {}));
  EXPECT_FALSE(passes(state, fail("test.stopped")));
}

TEST_F(AgentInHealthGate, is_not_needed_for_an_update_by_hand) {
  EXPECT_TRUE(check_fleet_agent(machine_.state + "/posthouse.toml", "new", nullptr));
  EXPECT_TRUE(passes({.phase = fleet::Phase::done, .staged = "old"}, fail("test.stopped")));
}

}  // namespace
}  // namespace ph::host
