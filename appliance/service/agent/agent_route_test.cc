// The agent after its routes changed: waiting lines of a removed target, and the first position of its successor.

#include <gtest/gtest.h>

#include <algorithm>

#include "support/agent_bench.h"

namespace ph::agent {
namespace {

using test::AgentBench;
using test::lines_of;
using test::numbered;
using namespace std::chrono_literals;

/// Lets time pass while only the first target takes anything.
void pass_for_first(AgentBench& b, Duration time) {
  for (Duration t{}; t < time; t += 1s) {
    b.notice();
    b.puller().run();
    b.loop.advance(1s);
  }
}

TEST(AgentRoute, lines_that_wait_for_a_removed_target_are_kept_with_an_alarm) {
  AgentBench b;
  b.options.rotate_age = 1s;
  b.options.routes = {{"all", {{"near", false}, {"away", false}}}};
  const std::string lines = numbered("L", 1, 1000);
  b.append("x.log", lines);
  b.start();
  pass_for_first(b, 20s);
  b.stop();
  b.options.routes = {{"all", {{"near", false}}}};
  for (int start = 0; start < 2; ++start) {
    b.start();
    b.pass(400s);
    EXPECT_EQ(b.left().size(), 1u);
    const auto alarms = b.agent->alarms();
    ASSERT_EQ(alarms.size(), 1u);
    EXPECT_EQ(alarms[0].code, "source_orphaned");
    EXPECT_EQ(alarms[0].about, "target away");
    EXPECT_TRUE(alarms[0].text.starts_with(std::to_string(lines.size()) + " bytes in 1 source file "))
        << alarms[0].text;
    ASSERT_EQ(b.agent->stats().staying.size(), 1u);
    EXPECT_NE(b.agent->stats().staying[0].reason.find("target away"), std::string::npos);
    b.stop();
  }
  b.options.routes = {{"all", {{"near", false}, {"away", false}}}};
  b.start();
  b.pass(400s);
  EXPECT_EQ(b.far("all/away").lines, lines_of("x", lines));
  EXPECT_EQ(b.far("all/near").lines.size(), 1000u);
  EXPECT_EQ(b.far("all/near").duplicates, 0u);
  EXPECT_TRUE(b.left().empty());
  EXPECT_TRUE(b.agent->alarms().empty());
}

TEST(AgentRoute, a_file_that_is_deleted_while_it_waits_for_a_removed_target_counts_as_dropped) {
  AgentBench b;
  b.options.rotate_age = 1s;
  b.options.routes = {{"all", {{"near", false}, {"away", false}}}};
  b.append("x.log", "one\n");
  b.start();
  pass_for_first(b, 5s);
  b.stop();
  b.options.routes = {{"all", {{"near", false}}}};
  b.start();
  b.pass(10s);
  ASSERT_EQ(b.left().size(), 1u);
  b.files.unlink(b.at(b.left()[0])).value();
  b.pass(100s);
  ASSERT_EQ(b.agent->alarms().size(), 1u);
  EXPECT_EQ(b.agent->alarms()[0].code, "orphaned_bytes_lost");
  EXPECT_EQ(b.agent->stats().dropped_bytes, 4u);
  EXPECT_EQ(b.agent->stats().generations, 0u);
}

TEST(AgentRoute, a_new_target_goes_on_where_the_one_it_replaces_stood) {
  AgentBench b;
  b.options.rotate_age = 1h;
  b.append("x.log", numbered("L", 1, 10));
  b.start();
  b.pass(2s);
  b.append("x.log", numbered("L", 11, 5));
  b.stop();
  b.options.routes = {{"other", {{"ams", false}}}};
  b.start();
  b.pass(2s);
  EXPECT_EQ(b.far().lines, lines_of("x", numbered("L", 1, 10)));
  EXPECT_EQ(b.far("other/ams").lines, lines_of("x", numbered("L", 11, 5)));
  b.restart();
  b.pass(2s);
  EXPECT_EQ(b.far("other/ams").lines.size(), 5u);
  EXPECT_TRUE(b.agent->alarms().empty());
}

TEST(AgentRoute, an_additional_target_gets_what_the_files_still_hold) {
  AgentBench b;
  b.options.rotate_age = 1h;
  b.append("x.log", numbered("L", 1, 10));
  b.start();
  b.pass(2s);
  b.stop();
  b.options.routes = {{"all", {{"fra", false}, {"ams", false}}}};
  b.start();
  b.pass(2s);
  EXPECT_EQ(b.far("all/ams").lines.size(), 10u);
  EXPECT_EQ(b.far("all/fra").lines.size(), 10u);
}

}  // namespace
}  // namespace ph::agent
