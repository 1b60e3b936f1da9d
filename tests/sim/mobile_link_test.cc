// A gateway on a slow, long or metered link, with default settings. All times are simulated.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "node/alarm_rules.h"
#include "node/assembly.h"
#include "service/link/upstream.h"
#include "sim/network.h"
#include "sim/node.h"
#include "sim/world.h"

namespace ph::sim {
namespace {

class MobileLink : public testing::Test {
 protected:
  Node& add(const std::string& name, const std::string& tables) {
    const std::string config = "[node]\nname = '" + name + "'\ndata_dir = '/data'\n" +
                               "[receiver]\nlink = '0.0.0.0:3706'\ninsecure_plain = true\ndir = '/events'\n" + tables;
    nodes.emplace_back(world, fabric, NodeOptions{.name = name, .config = config, .disk_stall_chance = 0}).start();
    return nodes.back();
  }
  Node& add_sender(const std::string& name, const std::string& to, const std::string& keys = "") {
    return add(name, "[[upstream]]\nname = 'up'\ninsecure_plain = true\naddresses = ['" + to + ":3706']\n" + keys + R"(
[[route]]
name = "alarms"
topics = ["alarms"]
to = ["up"]
priority = 1
[[route]]
name = "readings"
topics = ["readings"]
to = ["up"]
[[route]]
name = "rest"
to = ["up"]
)");
  }
  void set_way(Duration round_trip, double bytes_per_second) {
    fabric.way("edge", "dc") = fabric.way("dc", "edge") = {round_trip / 2, 1ms, bytes_per_second};
  }
  uint64_t carried() { return fabric.way("edge", "dc").carried + fabric.way("dc", "edge").carried; }
  /// The payloads cannot be compressed.
  void publish(Node& at, const std::string& topic, int messages, size_t bytes = 16) {
    for (int i = 0; i < messages; ++i) {
      std::string payload(bytes, '\0');
      for (char& c : payload) c = static_cast<char>(world.random().next());
      at.publish(topic, std::move(payload), [](const Result<>& stored) { EXPECT_TRUE(stored); });
    }
  }
  uint64_t arrived(const std::string& route) { return dc.direct()[route].events; }
  /// Lets the time pass, with the reports that the daemon would make.
  void pass(Duration time) {
    for (const Instant end = world.now() + time; world.now() < end; world.run_for(link::kReportInterval))
      for (Node& node : nodes) {
        node::Storage& storage = node.assembly().storage();
        storage.reports().set_own(
            {.origin = node.id(), .name = node.name(), .serial = world.random().next(), .state = state}, world.now());
        storage.reports().expire(world.now());
        storage.gateways().sweep(world.now());
        relay::send_reports(storage.reports(), node.assembly().events().targets().links());
      }
  }
  const fleet::Row& listed_edge() { return dc.assembly().storage().gateways().rows().at("edge"); }
  void expect_online_for(Duration time) {
    for (const Instant end = world.now() + time; world.now() < end; pass(5s)) {
      ASSERT_EQ(listed_edge().state(world.now()), fleet::State::online);
      for (const link::Report& report : dc.assembly().storage().reports().list(world.now()))
        ASSERT_FALSE(report.down || link::is_overdue(report)) << report.name;
    }
  }

  World world{1};
  Fabric fabric{world};
  std::deque<Node> nodes;
  link::NodeState state;
  Node& dc = add("dc", R"(
[[route]]
name = "alarms"
categories = ["alarms"]
to = ["files"]
[[route]]
name = "readings"
to = ["files"]
)");
};

TEST_F(MobileLink, a_round_trip_of_six_seconds_connects_and_delivers) {
  set_way(6s, 4000);
  Node& edge = add_sender("edge", "dc");
  publish(edge, "readings", 100, 1000);
  world.run_for(3s);
  EXPECT_THAT(edge.alarms({}).at(0).text, testing::HasSubstr("the link may be slow"));
  pass(2min);
  EXPECT_EQ(arrived("readings"), 100U);
  EXPECT_THAT(edge.alarms({}), testing::IsEmpty());
}

TEST_F(MobileLink, an_alarm_passes_a_backlog_within_two_seconds_at_64_kilobits) {
  set_way(300ms, 8000);
  Node& edge = add_sender("edge", "dc");
  publish(edge, "readings", 600, 1000);
  world.run_for(2s);
  for (uint64_t alarms = 1; alarms <= 30; ++alarms) {
    publish(edge, "alarms", 1);
    world.run_for(2s);
    ASSERT_EQ(arrived("alarms"), alarms);
  }
  EXPECT_GT(arrived("readings"), 400U) << "the link stays full";
  EXPECT_LT(arrived("readings"), 600U);
}

TEST_F(MobileLink, a_backlog_with_a_priority_leaves_a_share_to_other_routes) {
  set_way(100ms, 8000);
  Node& edge = add_sender("edge", "dc");
  publish(edge, "alarms", 600, 1000);
  publish(edge, "readings", 600, 1000);
  world.run_for(1min);
  EXPECT_GT(arrived("readings"), 30U);
  EXPECT_GT(arrived("alarms"), 3 * arrived("readings"));
}

TEST_F(MobileLink, a_metered_link_batches_for_30_seconds_but_neither_alarms_nor_bursts) {
  Node& edge = add_sender("edge", "dc", "metered = true");
  publish(edge, "readings", 1);
  pass(30s);
  publish(edge, "readings", 10);
  publish(edge, "alarms", 1);
  world.run_for(1s);
  EXPECT_EQ(arrived("alarms"), 1U);
  world.run_for(20s);
  EXPECT_EQ(arrived("readings"), 1U);
  world.run_for(9s);
  EXPECT_EQ(arrived("readings"), 11U);
  publish(edge, "readings", 100, 1000);
  world.run_for(3s);
  EXPECT_EQ(arrived("readings"), 111U);
}

TEST_F(MobileLink, an_idle_gateway_stays_online_with_few_bytes_and_reports_a_change_at_once) {
  add_sender("edge", "dc", "metered = true");
  pass(15s);
  const uint64_t before = carried();
  expect_online_for(20min);
  EXPECT_LT(carried() - before, 400U);
  state.alarms = {{.code = "disk_full"}};
  pass(5s);
  EXPECT_EQ(listed_edge().report.state->alarms.size(), 1U);
}

TEST_F(MobileLink, a_new_watch_shortens_the_heartbeat_behind_a_relay_without_a_false_alarm) {
  add_sender("relay", "dc");
  add_sender("edge", "relay", "metered = true");
  pass(20s);
  expect_online_for(6min);
  dc.assembly().storage().gateways().configure({.watches = {{"edge", 30s}}});
  expect_online_for(2min);
  fabric.cut("edge", "relay");
  pass(40s);
  EXPECT_TRUE(listed_edge().silent);
}

TEST_F(MobileLink, a_receiver_whose_writes_fail_gets_rare_short_probes_and_then_all_events) {
  Node& edge = add_sender("edge", "dc");
  pass(5s);
  dc.files().fault = [](test::FileOp op, const std::string& path) -> std::optional<Error> {
    if (op != test::FileOp::write || !path.starts_with("/events")) return std::nullopt;
    return Error{port::file_errors::failed, path + ": Input/output error", 5};
  };
  publish(edge, "readings", 300, 200);
  publish(edge, "alarms", 300, 200);
  pass(2min);
  const uint64_t before = carried();
  pass(10min);
  EXPECT_LT(carried() - before, 12'000U);
  EXPECT_EQ(arrived("readings"), 0U);
  dc.files().fault = nullptr;
  pass(1min);
  EXPECT_EQ(arrived("readings"), 300U);
  EXPECT_EQ(arrived("alarms"), 300U);
}

TEST_F(MobileLink, refusals_lead_to_pauses_of_minutes_until_the_credentials_change) {
  Node& edge = add_sender("edge", "edge");  // a node refuses its own id
  const uint64_t& bytes = fabric.way("edge", "edge").carried;
  world.run_for(20min);
  const uint64_t before = bytes;
  world.run_for(30min);
  const uint64_t paused = bytes;
  EXPECT_GT(paused, before);
  EXPECT_LT(paused - before, 2000U);
  EXPECT_THAT(edge.alarms({}).at(0).text, testing::HasSubstr("own id"));
  edge.assembly().events().targets().forget_refusals();
  world.run_for(11s);
  EXPECT_GT(bytes, paused);
}

}  // namespace
}  // namespace ph::sim
