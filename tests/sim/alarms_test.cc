// The rules for alarms and status (node/alarm_rules.h) in a simulated edge and its receiver.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>

#include "node/alarm_rules.h"
#include "node/status.h"
#include "sim/network.h"
#include "sim/node.h"
#include "sim/world.h"

namespace ph::sim {
namespace {

class AlarmsSim : public testing::Test {
 protected:
  using Codes = std::set<std::string>;

  AlarmsSim() {
    edge.start();
    receiver.start();
    world.run_for(5s);
  }
  static Codes codes(Node& node, const node::MachineFacts& facts = {}) {
    Codes out;
    for (const admin::Alarm& alarm : node.alarms(facts)) out.insert(alarm.code);
    return out;
  }
  void publish(int messages) {
    for (int i = 0; i < messages; ++i) edge.publish("m/1", "21.5", [](const Result<>&) {});
  }
  /// Lets the time pass, and checks the rules as often as the program samples its routes.
  void watch(Duration how_long) {
    for (const Instant end = world.now() + how_long; world.now() < end; world.run_for(node::RouteWatch::kInterval))
      for (Node* node : {&edge, &receiver})
        if (node->up()) node->alarms({});
  }

  World world{1};
  Fabric fabric{world};
  Node edge{world,
            fabric,
            {.name = "edge",
             .config = R"(
[node]
data_dir = "/data"
[receiver]
dir = "/events"
[[upstream]]
name = "dc"
addresses = ["dc:3706"]
insecure_plain = true
[[route]]
name = "all"
topics = ["m/#"]
to = ["dc"]
)",
             .disk_stall_chance = 0}};
  Node receiver{world,
                fabric,
                {.name = "dc",
                 .config = R"(
[node]
data_dir = "/data"
[receiver]
link = "0.0.0.0:3706"
insecure_plain = true
dir = "/events"
[[route]]
name = "all"
to = ["files"]
)",
                 .disk_stall_chance = 0}};
};

TEST_F(AlarmsSim, an_outage_has_one_alarm_that_ends_with_it) {
  EXPECT_EQ(codes(edge), Codes{});
  receiver.crash(Crash::kill);
  publish(7);
  watch(3min);
  EXPECT_EQ(codes(edge), Codes{"upstream_unreachable"}) << "route_stalled would repeat the cause";
  EXPECT_EQ(edge.status().routes.at(0).counters.queued, 7U);
  EXPECT_EQ(edge.status().upstreams.at(0).receivers.at(0).state, "unreachable");
  receiver.start();
  watch(1min);
  EXPECT_EQ(codes(edge), Codes{});
  EXPECT_EQ(receiver.status().routes.at(0).counters.delivered, 7U);
}

TEST_F(AlarmsSim, a_full_disk_of_the_receiver_is_the_cause_of_the_senders_stall) {
  receiver.fail_disk(DiskFault::full);
  world.run_for(5s);
  publish(7);
  watch(30s);
  EXPECT_THAT(codes(receiver), testing::Contains("disk_full"));
  ASSERT_EQ(codes(edge), Codes{"route_stalled"});
  EXPECT_THAT(edge.alarms({}).at(0).text, testing::HasSubstr("paused: "));
  receiver.fail_disk(DiskFault::none);
  watch(1min);
  EXPECT_EQ(codes(edge), Codes{});
  EXPECT_EQ(codes(receiver), Codes{});
  EXPECT_EQ(edge.status().routes.at(0).counters.delivered, 7U);
}

TEST_F(AlarmsSim, facts_of_the_machine_raise_alarms_after_their_delays) {
  const node::MachineFacts without_time{.appliance = node::MachineFacts::Appliance{.clock_synchronized = false}};
  EXPECT_EQ(codes(edge, without_time), Codes{}) << "a time server needs a while";
  EXPECT_EQ(codes(edge, {.expiring = {{"node.crt", edge.status().now}}, .appliance = without_time.appliance}),
            (Codes{"certificate_expires", "clock_unsynchronized"}));
  EXPECT_EQ(codes(edge, {.accept_pauses = 1}), Codes{"descriptors_exhausted"});
  world.run_for(6min);
  EXPECT_EQ(codes(edge, {.accept_pauses = 1}), Codes{}) << "the last pause is long ago";
  EXPECT_EQ(codes(edge, without_time), Codes{"clock_unsynchronized"});
  const WallTime now = edge.status().now;
  const node::MachineFacts::Appliance by_hand{.clock_synchronized = false, .clock_set = true};
  EXPECT_EQ(codes(edge, {.appliance = by_hand}), Codes{});
  EXPECT_EQ(codes(edge, {.expiring = {{"node.crt", now}}, .appliance = by_hand}),
            (Codes{"certificate_expires", "clock_unsynchronized"}));
  EXPECT_EQ(codes(edge, {.expiring = {{"ca.crl", now + 1h, true}}}), Codes{"revocation_list_expires"});
  EXPECT_EQ(codes(edge, {.expiring = {{"ca.crl", now, true}}}), Codes{"revocation_list_expired"});
  EXPECT_EQ(codes(edge, {.store_trouble = Error{"store.failed", "EIO"}}), Codes{"store_write_failed"});
  EXPECT_EQ(codes(edge, {.store_trouble = Error{port::file_errors::no_space, ""}}), Codes{"disk_full"});
}

}  // namespace
}  // namespace ph::sim
