// The marker of a source directory, and how many categories one user may begin.

#include <gtest/gtest.h>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

using test::AgentBench;
using test::MemoryFiles;
using namespace std::chrono_literals;

Result<std::unique_ptr<Agent>> open(AgentBench& b) {
  return Agent::open(b.options, b.loop, b.disk, b.files, {}, b.store, b.dead_letters, b.node);
}

TEST(AgentMarker, a_directory_with_files_and_no_marker_needs_a_chosen_mode) {
  AgentBench b;
  b.options.mode_set = false;
  b.append("syslog", "one\n");
  auto refused = open(b);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, errors::unmarked);
  EXPECT_NE(refused.error().to_string().find("agent.mode"), std::string::npos);
  EXPECT_FALSE(b.files.exists(b.at(".posthouse")));
  b.options.mode_set = true;
  EXPECT_TRUE(open(b).has_value());
  b.options.mode_set = false;
  EXPECT_TRUE(open(b).has_value()) << "the marker is there now";
}

TEST(AgentMarker, an_empty_directory_is_marked_before_files_come) {
  AgentBench b;
  b.options.mode_set = false;
  EXPECT_TRUE(open(b).has_value());
  b.append("x.log", "one\n");
  b.files.make_durable(b.at("x.log"));
  b.files.cut_power();
  EXPECT_TRUE(open(b).has_value());
}

TEST(AgentMarker, another_users_directory_is_no_marker) {
  AgentBench b;
  b.options.mode_set = false;
  b.files.make_directories(b.at(".posthouse")).value();
  b.files.inode(b.at(".posthouse"))->owner = 1000;
  b.append("syslog", "one\n");
  auto refused = open(b);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, errors::unmarked);
}

TEST(AgentMarker, one_user_cannot_use_up_the_categories) {
  AgentBench b;
  b.options.rotate_age = 1s;
  b.options.owner_categories_max = 10;
  for (int i = 0; i < 15; ++i) {
    b.append("greedy" + std::to_string(i) + ".log", "one\n");
    b.files.inode(b.at("greedy" + std::to_string(i) + ".log"))->owner = 1000;
  }
  b.append("modest.log", "one\n");
  b.files.inode(b.at("modest.log"))->owner = 1001;
  b.start();
  b.pass(100s);
  EXPECT_EQ(b.far().lines.size(), 11u);
  EXPECT_EQ(b.left().size(), 5u);
  EXPECT_EQ(b.agent->stats().over_quota, 5u);
  ASSERT_EQ(b.agent->alarms().size(), 1u);
  EXPECT_EQ(b.agent->alarms()[0].code, "categories_refused");
  EXPECT_EQ(b.agent->alarms()[0].about, "user 1000");
  b.loop.advance(25h);
  b.pass(100s);
  EXPECT_EQ(b.far().lines.size(), 16u) << "the categories of the day before no longer count";
  EXPECT_TRUE(b.agent->alarms().empty());
}

TEST(AgentMarker, the_files_of_one_user_leave_room_for_those_of_others) {
  AgentBench b;
  b.options.files_max = 20;
  for (int i = 0; i < 30; ++i) {
    const std::string name = "greedy/" + std::to_string(i) + ".log";
    b.append(name, i == 29 ? "last\n" : "one\n");
    b.files.inode(b.at(name))->owner = 1000;
  }
  b.append("modest.log", "one\n");
  b.files.inode(b.at("modest.log"))->owner = 1001;
  b.start();
  EXPECT_LE(b.agent->stats().generations, 17U);
  EXPECT_GE(b.agent->stats().generations, 15U);
  b.pass(1s);
  const auto& blocks = b.far().blocks;
  EXPECT_TRUE(std::ranges::any_of(blocks, [](const auto& block) { return block.category == "modest"; }));
  b.pass(200s);
  EXPECT_EQ(b.far().lines.size(), 31U) << "the others follow when delivered files are deleted";
}

}  // namespace
}  // namespace ph::agent
