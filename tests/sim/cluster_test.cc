// The cluster over simulated time, disks and networks: random seeds, and a directed test for each of the rules that
// cluster_mutants.toml removes. seeds.h describes the environment. With PH_SIM_SEED, a failure also prints
// each action of the clients.
#include <algorithm>
#include <ctime>

#include <gtest/gtest.h>

#include "sim/cluster_seed.h"
#include "sim/cluster_sim.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

void run_seeds(bool replicated) {
  std::vector<double> seconds;
  Tally tally;
  for_each_seed(kClusterCommand, seed_range(number_from("PH_SIM_SEEDS", 100)), [&](uint64_t seed) {
    const std::clock_t start = std::clock();
    const SeedResult result = run_cluster_seed(seed, replicated);
    seconds.push_back(static_cast<double>(std::clock() - start) / CLOCKS_PER_SEC);
    tally.add(result.tally);
    print_trace(result.trace);
    EXPECT_TRUE(result.failures.empty()) << "seed " << seed << ": " << result.failures;
  });
  ASSERT_FALSE(seconds.empty());
  std::ranges::sort(seconds);
  std::printf("%zu seeds %s replicas; CPU time of one: median %.3f s, maximum %.3f s\n%s", seconds.size(),
              replicated ? "with" : "without", seconds[seconds.size() / 2], seconds.back(), tally.text().c_str());
}

TEST(ClusterSeeds, keep_all_promises) {
  run_seeds(false);
}

// In this run, two nodes pass messages to each other for two seconds, because each one has a stale row of the other.
TEST(ClusterSeeds, a_loop_between_stale_tables_loses_no_message) {
  const RunningSeed seed(kClusterCommand, 4913);
  EXPECT_EQ(run_cluster_seed(4913, false).failures, "");
}

TEST(ClusterSeeds, the_node_of_an_ended_session_delays_no_later_move) {
  const RunningSeed seed(kClusterCommand, 2431);
  EXPECT_EQ(run_cluster_seed(2431, false).failures, "");
}

TEST(ClusterSeeds, a_merge_after_a_clean_start_and_a_power_cut_loses_no_message) {
  const RunningSeed seed(kClusterCommand, 741781477);
  EXPECT_EQ(run_cluster_seed(741781477, false).failures, "");
}

// In these runs, a node crashes right after it has lost a connection, has acknowledged without waiting for its peers,
// or has a retained value that only its next start passes on.
TEST(ClusterSeeds, a_crash_leaves_no_silent_gap) {
  for (const uint64_t number : {8001400, 8001618, 8000265}) {
    const RunningSeed seed(kClusterCommand, number);
    EXPECT_EQ(run_cluster_seed(number, false).failures, "");
  }
}

// In this run, a node crashes 14 ms after its start, and its next incarnation is lower.
TEST(ClusterSeeds, a_crash_loop_repeats_no_spooled_message) {
  const RunningSeed seed(kClusterCommand, 8000346);
  EXPECT_EQ(run_cluster_seed(8000346, false).failures, "");
}

// In these runs, a node with a full or hanging disk fails over, and keeps its memory sessions.
TEST(FailoverSeeds, a_stand_in_reports_the_qos_2_messages_that_it_cannot_deliver) {
  for (const uint64_t number : {8000087, 8000402}) {
    const RunningSeed seed(kClusterCommand, number);
    EXPECT_EQ(run_cluster_seed(number, true).failures, "");
  }
}

// In this run, a retained value reaches a node only by the comparison with a peer that has restarted.
TEST(FailoverSeeds, a_repaired_retained_value_leaves_no_silent_gap) {
  const RunningSeed seed(kClusterCommand, 8001290);
  EXPECT_EQ(run_cluster_seed(8001290, true).failures, "");
}

TEST(FailoverSeeds, a_core_with_a_small_disk_takes_a_new_copy) {
  const RunningSeed seed(kClusterCommand, 8000111);
  EXPECT_EQ(run_cluster_seed(8000111, true).failures, "");
}

TEST(FailoverSeeds, the_local_log_enters_the_journal_before_later_messages) {
  const RunningSeed seed(kClusterCommand, 2207);
  EXPECT_EQ(run_cluster_seed(2207, true).failures, "");
}

// In this run, a stand-in brings the rows of a session after its client has made a clean start.
TEST(FailoverSeeds, a_clean_start_gets_no_kept_messages_of_the_old_session) {
  const RunningSeed seed(kClusterCommand, 4927);
  EXPECT_EQ(run_cluster_seed(4927, true).failures, "");
}

// In this run, a node is killed while it delivers a group's QoS 2 message to a member with QoS 1.
TEST(FailoverSeeds, a_downgraded_message_reaches_one_member_of_its_group) {
  const RunningSeed seed(kClusterCommand, 741781321);
  EXPECT_EQ(run_cluster_seed(741781321, true).failures, "");
}

TEST(FailoverSeeds, keep_all_promises) {
  run_seeds(true);
}

// In this run, a node with a failing disk and a local log reaches its replica again, and then fails over.
TEST(FailoverSeeds, a_failing_disk_leaves_kept_messages_in_one_shard) {
  const RunningSeed seed(kClusterCommand, 1509);
  EXPECT_EQ(run_cluster_seed(1509, true).failures, "");
}

TEST(ClusterSeeds, the_same_seed_is_the_same_run) {
  for_each_seed(kClusterCommand, seed_range(1 + number_from("PH_SIM_SEEDS", 100) / 100), [](uint64_t seed) {
    for (const bool replicated : {false, true})
      EXPECT_EQ(run_cluster_seed(seed, replicated).trace, run_cluster_seed(seed, replicated).trace);
  });
}

class ClusterScenario : public testing::Test {
 protected:
  void begin(const ClusterShape& shape = {}) { sim_.emplace(1, shape); }
  void TearDown() override {
    const std::string failures = sim_->finish();
    EXPECT_TRUE(failures.empty()) << failures;
  }

  /// Adds a client with a QoS 2 subscription, and waits until all nodes have it.
  MqttClient& add(const std::string& name, size_t node, const std::string& filter = {}, bool durable = true) {
    MqttClient& client =
        sim_->add_client({.name = name, .filter = filter, .qos = 2, .durable = durable, .timeout = 1h}, node);
    sim_->heal();
    return client;
  }
  void publish(MqttClient& client, size_t count, const Publication& message, Duration interval = 1ms) {
    for (; count > 0; --count) {
      sim_->publish(client, message);
      wait(interval);
    }
  }
  /// Adds such a client during a fault, and waits for its SUBACK.
  MqttClient& add_late(const std::string& name, size_t node, const std::string& filter) {
    MqttClient& client = sim_->add_client({.name = name, .filter = filter, .qos = 2, .timeout = 1h}, node);
    EXPECT_TRUE(sim_->world().run_until([&] { return client.at_rest(); }, 10s, 1ms));
    return client;
  }
  void wait(Duration time) { sim_->world().run_for(time); }
  static size_t received(const MqttClient& client) { return client.history().received.size(); }
  static size_t acknowledged(const MqttClient& client) {
    return std::ranges::count_if(client.history().published, [](const auto& m) { return m.acknowledged != kNever; });
  }

  RunningSeed seed_{kClusterCommand, 1};
  std::optional<ClusterSim> sim_;
};

TEST_F(ClusterScenario, frozen_peer_delays_only_its_own_publishers) {
  begin({.workers = 1});
  MqttClient &frozen = add("frozen", 1, "a"), &awake = add("awake", 2, "b");
  MqttClient &affected = add("affected", 0), &other = add("other", 0), &local = add("local", 0, "c");
  sim_->inject(NodeFault::freeze, 1, 20s);
  publish(affected, 5, {"a"});
  publish(other, 20, {"b"});
  publish(local, 20, {"c"});
  wait(200ms);
  EXPECT_EQ(acknowledged(affected), 0u);
  EXPECT_EQ(acknowledged(other), 20u);
  EXPECT_EQ(acknowledged(local), 20u);
  EXPECT_EQ(received(awake), 20u);
  wait(2200ms);
  EXPECT_EQ(acknowledged(affected), 5u);
  sim_->heal();
  EXPECT_EQ(received(frozen), 5u);
}

TEST_F(ClusterScenario, message_enters_the_spool_before_its_publisher_stops_waiting_for_the_peer) {
  begin();
  MqttClient &subscriber = add("subscriber", 1, "a"), &sender = add("sender", 0);
  sim_->inject(NodeFault::hanging_disk, 1, 1h);
  subscriber.leave(Ending::abandoned, 30s, "n1");
  publish(sender, 5, {"a"});
  wait(1s);
  EXPECT_EQ(sim_->status(0).peers[0].counters.spool_records, 0u);
  EXPECT_EQ(acknowledged(sender), 0u);
  wait(1500ms);
  EXPECT_EQ(acknowledged(sender), 5u);
  for (const size_t node : {0, 1}) sim_->inject(NodeFault::power_cut, node, 1s);
  wait(31s);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 5u);
}

TEST_F(ClusterScenario, publisher_waits_while_neither_node_can_store_its_message) {
  begin();
  add("subscriber", 1, "a");
  MqttClient& sender = add("sender", 0);
  for (const size_t node : {0, 1}) sim_->inject(NodeFault::hanging_disk, node, 1h);
  publish(sender, 5, {"a"});
  wait(5s);
  EXPECT_EQ(acknowledged(sender), 0u);
  sim_->heal();
  EXPECT_EQ(acknowledged(sender), 5u);
}

TEST_F(ClusterScenario, session_move_overtakes_no_message) {
  begin({.waits_for_peers = false});
  MqttClient &mover = add("mover", 0, "a"), &sender = add("sender", 2);
  sim_->fabric().way("n2", "n0").latency = 150ms;
  publish(sender, 20, {.topic = "a", .qos = 2}, 5ms);
  mover.leave(Ending::abandoned, 0s, "n1");
  publish(sender, 80, {.topic = "a", .qos = 2}, 5ms);
  sim_->heal();
  EXPECT_GT(sim_->status(0).counters.forwarded, 0u);
  EXPECT_EQ(received(mover), 100u);
}

TEST_F(ClusterScenario, messages_of_a_session_that_ends_after_its_move_do_not_reach_the_next_one) {
  begin();
  MqttClient& mover = add("mover", 0, "a");
  for (size_t node = 0; node < 3; ++node) {
    MqttClient& sender = add("sender" + std::to_string(node), node);
    mover.leave(Ending::abandoned, 0s, "n1");
    ASSERT_TRUE(sim_->world().run_until([&] { return mover.at_rest(); }, 10s, 1ms));
    mover.leave(Ending::session_ended, 0s, "n0");
    publish(sender, 5, {"a"});
    sim_->heal();
  }
  EXPECT_EQ(received(mover), 0u);
}

TEST_F(ClusterScenario, spool_of_an_isolated_node_follows_the_session) {
  begin();
  MqttClient &mover = add("mover", 0, "a"), &sender = add("sender", 2);
  sim_->inject(NodeFault::isolation, 2, 1h);
  publish(sender, 50, {.topic = "a", .qos = 2}, 100ms);
  mover.leave(Ending::dropped, 0s, "n1");
  wait(30s);
  sim_->inject(NodeFault::power_cut, 0, 1s);
  wait(5s);
  EXPECT_EQ(acknowledged(sender), 50u);
  EXPECT_EQ(sim_->status(0).counters.forwarding_records, 1u);
  sim_->heal();
  EXPECT_EQ(received(mover), 50u);
}

TEST_F(ClusterScenario, subscriber_of_its_own_topic_moves_with_incomplete_qos2) {
  begin({.absent_session = "refuse"});
  MqttClient &echo = add("echo", 0, "a"), &other = add("other", 2, "a");
  for (size_t move = 1; move <= 30; ++move) {
    publish(echo, 4, {.topic = "a", .qos = 2}, move * 100us);
    sim_->delay((move - 1) % 3);
    echo.leave(Ending::abandoned, 0s, ClusterSim::host(move % 3));
    wait(500ms);
    ASSERT_EQ(acknowledged(echo), 4 * move);
  }
  EXPECT_EQ(received(echo), 120u);
  EXPECT_EQ(received(other), 120u);
}

TEST_F(ClusterScenario, late_member_gets_the_messages_that_were_dropped_for_a_member_without_a_durable_session) {
  begin();
  MqttClient &sender = add("sender", 0), &memory = add("memory", 1, "$share/group/a", false);
  sim_->inject(NodeFault::isolation, 0, 1h);
  MqttClient& late = add_late("late", 2, "$share/group/a");
  wait(2500ms);  // the connections have ended, but n1 is not down yet
  for (int round = 0; round < 10; ++round)
    for (const uint8_t qos : {1, 2}) publish(sender, 1, {.topic = "a", .qos = qos}, 200ms);
  EXPECT_EQ(acknowledged(sender), 20u);
  sim_->heal();
  EXPECT_EQ(received(late) + received(memory), 20u);
}

TEST_F(ClusterScenario, new_messages_follow_window_and_spool) {
  begin({.nodes = 2});
  MqttClient &subscriber = add("subscriber", 1, "a"), &sender = add("sender", 0);
  const Publication message{.topic = "a", .filler = 12'000, .qos = 2};  // the spool exceeds the window
  publish(sender, 20, message);
  sim_->inject(NodeFault::power_cut, 1, 60s);
  publish(sender, 580, message, 100ms);
  EXPECT_GE(sim_->status(0).peers[0].counters.spool_records, 570u);
  sim_->fabric().way("n0", "n1").bytes_per_second = 2e6;
  publish(sender, 100, message, 40ms);
  sim_->inject(NodeFault::kill, 1, 100ms);
  publish(sender, 100, message, 40ms);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 800u);
}

TEST_F(ClusterScenario, messages_after_a_restart_are_not_duplicates) {
  begin({.nodes = 2});
  MqttClient &durable = add("durable", 1, "a"), &memory = add("memory", 1, "b", false), &sender = add("sender", 0);
  for (size_t restarts = 1; restarts <= 6; ++restarts) {
    publish(sender, 10, {.topic = "a", .qos = 2}, restarts * 500us);
    sim_->inject(NodeFault::power_cut, 0, 100ms);
    sim_->heal();
    publish(sender, 10, {"b"});
    wait(500ms);
    EXPECT_EQ(received(durable), 10 * restarts);
    EXPECT_EQ(received(memory), 10 * restarts);
  }
}

TEST_F(ClusterScenario, hanging_member_keeps_only_its_window) {
  begin({.inflight_max = 4});
  MqttClient &hung = add("hung", 0, "$share/group/a"), &working = add("working", 1, "$share/group/a");
  MqttClient& sender = add("sender", 2);
  hung.hang();
  publish(sender, 100, {.topic = "a", .qos = 2}, 10ms);
  wait(3s);
  EXPECT_EQ(received(working), 96u);
  for (size_t more = 1; more <= 10; ++more) {  // no detour over the hanging one
    publish(sender, 1, {.topic = "a", .qos = 2}, 150ms);
    EXPECT_EQ(received(working), 96 + more);
  }
  hung.leave(Ending::dropped, 0s);
}

TEST_F(ClusterScenario, new_member_takes_the_backlog_of_an_offline_one_except_for_sent_qos_2) {
  begin({.inflight_max = 4});
  MqttClient &old = add("old", 0, "$share/group/a"), &sender = add("sender", 2);
  old.hang();
  publish(sender, 300, {.topic = "a", .qos = 2}, 10ms);
  old.leave(Ending::disconnected, 20s);
  const MqttClient& fresh =
      sim_->add_client({.name = "fresh", .filter = "$share/group/a", .qos = 2, .durable = true, .timeout = 1h}, 1);
  wait(8s);
  sim_->inject(NodeFault::power_cut, 0, 1s);  // the start would find entries that were not removed
  wait(7s);
  EXPECT_EQ(received(fresh), 296u);
}

TEST_F(ClusterScenario, offline_member_with_qos_1_keeps_the_sent_messages_of_a_qos_2_publisher) {
  begin({.inflight_max = 4});
  MqttClient& old = sim_->add_client({.name = "old", .filter = "$share/group/a", .qos = 1, .timeout = 1h}, 0);
  MqttClient& sender = add("sender", 2);
  old.hang();
  publish(sender, 20, {.topic = "a", .qos = 2}, 10ms);
  old.leave(Ending::disconnected, 20s);
  const MqttClient& fresh = add_late("fresh", 1, "$share/group/a");
  wait(10s);
  EXPECT_EQ(received(old), 4u);
  EXPECT_EQ(received(fresh), 16u);
}

TEST_F(ClusterScenario, ended_member_leaves_its_backlog_except_for_sent_qos_2) {
  begin({.inflight_max = 4});
  MqttClient &old = add("old", 0, "$share/group/a"), &sender = add("sender", 2);
  old.hang();
  publish(sender, 20, {.topic = "a", .qos = 2}, 10ms);
  const MqttClient& fresh = add_late("fresh", 1, "$share/group/a");
  old.leave(Ending::session_ended, 20s);
  wait(10s);
  EXPECT_EQ(received(fresh), 16u);
}

TEST_F(ClusterScenario, merged_member_leaves_its_unsent_qos_2_when_it_ends) {
  begin({.absent_session = "new", .inflight_max = 4});
  MqttClient &old = add("old", 0, "$share/group/a"), &sender = add("sender", 2);
  old.hang();
  publish(sender, 20, {.topic = "a", .qos = 2}, 10ms);
  old.leave(Ending::disconnected, 2s, "n1");
  wait(1s);
  sim_->inject(NodeFault::kill, 0, 30s);
  wait(20s);
  ASSERT_TRUE(old.at_rest());
  old.leave(Ending::disconnected, 40s, "n1");
  old.start_clean();
  wait(20s);
  const MqttClient& fresh = add_late("fresh", 2, "$share/group/a");
  wait(10s);
  EXPECT_EQ(received(fresh), 12u);  // after a crash, the client could have a second window
  wait(20s);
  EXPECT_EQ(received(fresh) + received(old), 20u);
}

TEST_F(ClusterScenario, offline_durable_member_goes_before_a_hanging_memory_session) {
  begin({.inflight_max = 4});
  MqttClient &hung = add("hung", 0, "$share/group/a", false), &durable = add("durable", 1, "$share/group/a");
  MqttClient& sender = add("sender", 2);
  durable.leave(Ending::disconnected, 30s);
  hung.hang();
  wait(1s);
  publish(sender, 10, {.topic = "a", .qos = 1}, 500ms);
  wait(6s);  // until it counts as stalled
  publish(sender, 1500, {.topic = "a", .qos = 1}, 5ms);
  wait(30s);
  EXPECT_EQ(received(durable), 1506u);
  EXPECT_LE(sim_->status(2).peers[0].counters.sent, 10u);
  hung.leave(Ending::dropped, 0s);
}

TEST_F(ClusterScenario, shared_messages_of_an_ended_session_reach_another_node_once) {
  begin({.nodes = 2});
  MqttClient &ending = add("ending", 0, "$share/group/a"), &staying = add("staying", 1, "$share/group/a");
  MqttClient& sender = add("sender", 0);
  for (size_t round = 1; round <= 12; ++round) {
    ending.leave(Ending::disconnected, 1s);
    ending.start_clean();
    staying.leave(Ending::disconnected, 800ms);
    wait(300ms);
    publish(sender, 10, {.topic = "a", .qos = 2}, 10ms);
    wait(600ms);
    EXPECT_LT(received(staying) + received(ending), 10 * round);
    wait(3ms + round * 1ms);
    sim_->inject(NodeFault::power_cut, round % 2, 100ms);
    sim_->heal();
    ASSERT_EQ(received(staying) + received(ending), 10 * round);
  }
  sim_->inject(NodeFault::kill, 1, 1h);
  ending.leave(Ending::disconnected, 12s);
  ending.start_clean();
  wait(10s);
  publish(sender, 10, {"a"});
  wait(3s);
  sim_->inject(NodeFault::power_cut, 0, 100ms);
  sim_->heal();
  EXPECT_EQ(received(staying) + received(ending), 130u);
}

TEST_F(ClusterScenario, message_is_tapped_once_and_event_is_published_once) {
  begin({.events = true});
  MqttClient &durable = add("durable", 1, "m/#"), &memory = add("memory", 2, "m/#", false), &sender = add("sender", 0);
  for (size_t i = 0; i < 20; ++i) {
    sim_->publish_event();
    publish(sender, 1, {"m/tapped"}, 10ms);
  }
  sim_->heal();
  EXPECT_EQ(received(durable), 40u);
  EXPECT_EQ(received(memory), 40u);
}

TEST_F(ClusterScenario, retained_messages_converge_and_stay_deleted) {
  begin({.nodes = 2});
  MqttClient &left = add("left", 0), &right = add("right", 1);
  publish(left, 1, {.topic = "retained/deleted", .retain = true}, 1s);
  sim_->inject(WayFault::cut, 0, 1, 1h);
  wait(15s);
  left.publish({.topic = "retained/deleted", .retain = true});
  for (size_t i = 0; i < 10; ++i) {  // both nodes write in the same millisecond
    publish(left, 1, {.topic = "retained/" + std::to_string(i), .retain = true}, 0s);
    publish(right, 1, {.topic = "retained/" + std::to_string(i), .retain = true}, 10s);
  }
  sim_->inject(NodeFault::power_cut, 0, 1s);
  sim_->inject(NodeFault::power_cut, 1, 1s);
  sim_->heal();
  EXPECT_EQ(received(add("late", 1, "retained/#", false)), 10u);
}

TEST_F(ClusterScenario, retained_qos2_message_does_not_return_after_a_crash) {
  begin({.nodes = 2});
  MqttClient &left = add("left", 0), &right = add("right", 1);
  publish(left, 1, {.topic = "retained/a", .qos = 2, .retain = true});
  sim_->fabric().way("n1", "n0").latency = 200ms;
  wait(100ms);
  sim_->inject(NodeFault::hanging_disk, 0, 1s);
  wait(500ms);
  EXPECT_EQ(acknowledged(left), 1u);
  sim_->fabric().way("n1", "n0").latency = 1ms;
  sim_->inject(NodeFault::power_cut, 0, 5s);
  publish(right, 1, {.topic = "retained/a", .retain = true}, 4s);
  sim_->heal();
  EXPECT_EQ(add("late", 0, "retained/#", false).history().received.at(0).token, "right.0");
}

TEST_F(ClusterScenario, nodes_with_full_spools_for_each_other_drain) {
  begin({.nodes = 2, .spool_bytes_max = 1 << 20});
  MqttClient &left = add("left", 0, "left"), &right = add("right", 1, "right");
  sim_->inject(WayFault::cut, 0, 1, 1h);
  wait(2500ms);  // each node is a suspect; one that is down would cause no refusal
  publish(left, 40, {.topic = "right", .filler = 50'000}, 10ms);
  publish(right, 40, {.topic = "left", .filler = 50'000}, 10ms);
  wait(200ms);
  for (const size_t node : {0, 1}) EXPECT_TRUE(sim_->status(node).peers[0].spool_full);
  EXPECT_TRUE(left.history().published.back().refused);
  sim_->heal();
  publish(left, 1, {"right"}, 1s);
  EXPECT_FALSE(left.history().published.back().refused);
  EXPECT_EQ(received(right), acknowledged(left));
  EXPECT_EQ(received(left), acknowledged(right));
}

TEST_F(ClusterScenario, qos2_keeps_its_packet_id_over_a_power_cut_and_a_move) {
  begin({.nodes = 2, .workers = 1, .absent_session = "refuse", .inflight_max = 2});
  MqttClient &mover = add("mover", 0, "a"), &sender = add("sender", 1);
  mover.leave(Ending::disconnected, 1s);
  wait(100ms);
  publish(sender, 5, {"a"});
  publish(sender, 1, {.topic = "a", .qos = 2}, 500ms);
  sim_->inject(NodeFault::hanging_disk, 0, 2s);
  wait(1s);
  EXPECT_EQ(received(mover), 6u);
  sim_->inject(NodeFault::power_cut, 0, 100ms);
  mover.leave(Ending::dropped, 5s, "n1");
  sim_->heal();
  EXPECT_EQ(std::ranges::count(mover.history().received, 2, &Receipt::qos), 1);
}

TEST_F(ClusterScenario, connect_that_its_client_has_given_up_takes_no_session) {
  begin({.nodes = 2});
  MqttClient& client = add("client", 0, "a");
  sim_->inject(WayFault::cut, 0, 1, 1500ms);
  client.leave(Ending::dropped, 0s, "n1");
  wait(100ms);
  client.leave(Ending::dropped, 0s, "n0");
  wait(100ms);  // a claim that is under way would race with this CONNECT
  sim_->heal();
  EXPECT_EQ(client.history().visits.size(), 3u);
  EXPECT_EQ(sim_->status(0).counters.sessions_moved_out, 0u);
}

TEST_F(ClusterScenario, client_returns_to_its_older_session_with_an_unreleased_packet_id) {
  begin({.nodes = 2, .absent_session = "new"});
  MqttClient &mover = add("mover", 0, "a"), &left = add("left", 0), &right = add("right", 1);
  sim_->inject(WayFault::cut, 0, 1, 1h);
  mover.leave(Ending::dropped, 10s, "n1");
  wait(11s);
  publish(right, 1, {.topic = "a", .qos = 2});
  ASSERT_TRUE(sim_->world().run_until([&] { return received(mover) == 1; }, 1s, 100us));
  mover.leave(Ending::dropped, 0s, "n0");
  wait(1s);
  publish(left, 5, {.topic = "a", .qos = 2}, 100ms);
  EXPECT_EQ(received(mover), 6u);
}

TEST_F(ClusterScenario, second_session_keeps_the_forwarding_record_of_the_first) {
  begin({.absent_session = "new"});
  MqttClient &mover = add("mover", 2, "a"), &sender = add("sender", 0);
  sim_->inject(WayFault::cut, 0, 1, 1h);
  mover.leave(Ending::dropped, 0s, "n1");
  wait(1s);
  sim_->inject(WayFault::cut, 1, 2, 1h);
  wait(10s);
  sim_->inject(NodeFault::hanging_disk, 0, 1s);  // the second session gets no CONNACK, and so no subscription
  mover.leave(Ending::dropped, 0s, "n0");
  wait(500ms);
  mover.leave(Ending::dropped, 1s, "n2");
  wait(7s);
  mover.leave(Ending::dropped, 0s, "n0");
  wait(7s);
  ASSERT_EQ(sim_->status(2).counters.sessions_moved_out, 2u);
  publish(sender, 5, {"a"}, 100ms);
  sim_->heal();
  EXPECT_EQ(received(mover), 5u);
}

TEST_F(ClusterScenario, will_is_published_once_if_its_node_dies_meanwhile) {
  begin({.nodes = 2});
  MqttClient& heir = add("heir", 1, "will");
  MqttClient& testator = sim_->add_client({.name = "testator", .will_topic = "will"}, 0);
  sim_->heal();
  for (size_t round = 1; round <= 12; ++round) {
    testator.leave(Ending::dropped, 2s);
    wait(round * 700us);
    sim_->inject(NodeFault::kill, 0, 100ms);
    sim_->heal();
    ASSERT_EQ(received(heir), round);
  }
}

// --- subscriptions during faults. TearDown() checks that each message arrives once and in order.

TEST_F(ClusterScenario, suback_waits_for_a_peer_with_a_lease) {
  begin();
  MqttClient& sender = add("sender", 0);
  wait(3s);
  sim_->inject(WayFault::cut, 0, 1, 1s);
  MqttClient& late = add_late("late", 1, "a");
  publish(sender, 20, {"a"});
  sim_->heal();
  EXPECT_EQ(received(late), 20u);
}

TEST_F(ClusterScenario, lease_that_overtakes_a_subscription_does_not_count) {
  begin();
  MqttClient& sender = add("sender", 0);
  sim_->inject(WayFault::cut, 0, 1, 3500ms);
  // Their rows need many round trips, and the answers to requests for a lease pass between them.
  for (int i = 0; i < 100; ++i)
    sim_->add_client({.name = "bulky" + std::to_string(i), .filter = std::string(50'000, 'x'), .timeout = 1h}, 1);
  wait(500ms);
  MqttClient& late = add_late("late", 1, "a");
  publish(sender, 20, {"a"});
  wait(5s);
  EXPECT_EQ(received(late), 20u);
}

TEST_F(ClusterScenario, late_subscription_gets_the_kept_messages_since_its_suback_and_no_others) {
  begin({.clock_offset_max = 120s});
  MqttClient *senders[] = {&add("sender0", 0), &add("sender1", 1)}, &early = add("early", 1, "a");
  sim_->inject(NodeFault::isolation, 0, 1h);
  for (MqttClient* sender : senders) publish(*sender, 10, {"a"}, 500ms);
  MqttClient* late[] = {&add_late("late0", 0, "a"), &add_late("late1", 1, "a"),
                        &add_late("member", 2, "$share/group/a")};
  for (MqttClient* sender : senders) publish(*sender, 10, {"a"}, 100ms);
  for (MqttClient* sender : senders) EXPECT_EQ(acknowledged(*sender), 20u);
  late[1]->leave(Ending::disconnected, 0s, "n2");
  wait(1s);
  sim_->inject(NodeFault::power_cut, 0, 1s);
  sim_->heal();
  EXPECT_EQ(received(early), 40u);
  for (MqttClient* client : late) EXPECT_EQ(received(*client), 20u) << client->name();
}

TEST_F(ClusterScenario, kept_messages_arrive_although_a_clock_jumps_and_their_node_restarts) {
  begin();
  MqttClient& sender = add("sender", 0);
  for (const auto& [node, offset] : {std::pair{0, 5min}, {1, -5min}}) {
    const std::string topic = "t" + std::to_string(node);
    sim_->inject(NodeFault::isolation, 0, 1h);
    MqttClient& late = add_late("late" + topic, 1, topic);
    publish(sender, 20, {topic}, 100ms);
    sim_->set_clock(node, offset);
    sim_->inject(NodeFault::power_cut, 0, 1s);
    sim_->heal();
    EXPECT_EQ(received(late), 20u) << node;
  }
}

TEST_F(ClusterScenario, kept_messages_arrive_although_their_node_starts_with_a_clock_that_is_corrected_later) {
  begin();
  MqttClient& sender = add("sender", 0);
  sim_->inject(NodeFault::isolation, 0, 1h);
  sim_->set_clock(0, -5min);
  sim_->inject(NodeFault::power_cut, 0, 20s);
  wait(30s);
  MqttClient& late = add_late("late", 1, "a");
  publish(sender, 20, {"a"}, 100ms);
  ASSERT_EQ(acknowledged(sender), 20u);
  sim_->set_clock(0, 0s);
  sim_->heal();
  EXPECT_EQ(received(late), 20u);
}

TEST_F(ClusterScenario, late_subscription_keeps_its_time_if_it_moves_from_a_node_whose_clock_was_set_back) {
  begin();
  MqttClient& sender = add("sender", 0);
  sim_->inject(NodeFault::isolation, 0, 1h);
  MqttClient& late = add_late("late", 1, "a");
  late.leave(Ending::disconnected, 40s, "n2");
  publish(sender, 20, {"a"}, 100ms);
  sim_->set_clock(1, -5min);
  sim_->inject(NodeFault::power_cut, 1, 20s);
  wait(45s);
  ASSERT_EQ(sim_->status(2).counters.sessions_moved_in, 1u);
  sim_->heal();
  EXPECT_EQ(received(late), 20u);
}

TEST_F(ClusterScenario, new_messages_follow_the_kept_ones_while_a_third_node_stays_away) {
  begin();
  MqttClient& sender = add("sender", 0);
  sim_->inject(NodeFault::kill, 2, 1h);
  sim_->inject(WayFault::cut, 0, 1, 3500ms);
  MqttClient& late = add_late("late", 1, "a");
  publish(sender, 1000, {.topic = "a", .filler = 3000}, 4ms);
  wait(10s);
  EXPECT_EQ(received(late), 1000u);
}

TEST_F(ClusterScenario, kept_messages_enter_a_session_once_if_their_node_crashes_while_it_matches_them) {
  begin();
  MqttClient& sender = add("sender", 0);
  sim_->inject(WayFault::cut, 0, 1, 8s);
  MqttClient& late = add_late("late", 1, "a");
  publish(sender, 300, {.topic = "a", .filler = 20'000}, 5ms);
  ASSERT_TRUE(sim_->world().run_until([&] { return received(late) > 0; }, 20s, 1ms));
  sim_->inject(NodeFault::power_cut, 0, 1s);
  sim_->heal();
  EXPECT_EQ(received(late), 300u);
}

TEST_F(ClusterScenario, session_after_a_clean_start_gets_the_messages_that_were_addressed_to_the_old_one) {
  begin();
  MqttClient &sender = add("sender", 0), &subscriber = add("subscriber", 1, "a");
  sim_->inject(NodeFault::isolation, 0, 1h);
  publish(sender, 5, {"a"}, 1s);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n1");
  wait(3s);
  publish(sender, 10, {"a"}, 10ms);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 10u);
}

TEST_F(ClusterScenario, session_after_a_clean_start_gets_the_messages_that_the_old_one_has_got_on_the_same_node) {
  begin();
  MqttClient &sender = add("sender", 0), &subscriber = add("subscriber", 1, "a");
  sim_->inject(WayFault::cut, 0, 1, 15s);
  sim_->inject(WayFault::cut, 1, 2, 30s);
  sim_->inject(WayFault::cut, 0, 2, 1h);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n2");
  wait(12s);
  for (const uint8_t qos : {1, 2}) publish(sender, 5, {.topic = "a", .qos = qos}, 10ms);
  wait(30s);
  subscriber.leave(Ending::disconnected, 0s, "n1");
  wait(5s);
  EXPECT_EQ(received(subscriber), 10u);
}

TEST_F(ClusterScenario, session_that_is_merged_after_its_clean_start_gets_the_messages_for_the_old_one) {
  begin();
  MqttClient& subscriber = sim_->add_client({.name = "subscriber", .filter = "a", .qos = 1, .timeout = 1h}, 1);
  MqttClient& sender = add("sender", 0);
  sim_->inject(NodeFault::isolation, 0, 1h);
  wait(12s);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n1");
  wait(3s);
  publish(sender, 10, {"a"}, 10ms);
  wait(3s);
  subscriber.leave(Ending::disconnected, 0s, "n0");
  wait(5s);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 10u);
}

TEST_F(ClusterScenario, session_that_outlasts_a_clean_start_on_an_isolated_node_gets_each_message_once) {
  begin();
  MqttClient &near = add("near", 0), &far = add("far", 1), &subscriber = add("subscriber", 0, "a");
  sim_->inject(NodeFault::isolation, 2, 1h);
  wait(12s);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n2");
  wait(3s);
  for (MqttClient* sender : {&near, &far})
    for (const uint8_t qos : {1, 2}) publish(*sender, 1, {.topic = "a", .qos = qos}, 10ms);
  subscriber.leave(Ending::disconnected, 0s, "n0");
  wait(3s);
  ASSERT_EQ(received(subscriber), 4u);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 4u);
}

TEST_F(ClusterScenario, session_that_outlasts_a_clean_start_gets_no_second_copy_after_a_restart_and_a_move) {
  begin();
  MqttClient &sender = add("sender", 0), &subscriber = add("subscriber", 0, "a");
  sim_->inject(NodeFault::isolation, 2, 1h);
  wait(12s);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n2");
  wait(3s);
  publish(sender, 5, {.topic = "a", .qos = 2}, 100ms);
  sim_->inject(NodeFault::kill, 0, 1s);
  wait(15s);
  subscriber.leave(Ending::disconnected, 0s, "n1");
  wait(3s);
  ASSERT_EQ(received(subscriber), 5u);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 5u);
}

TEST_F(ClusterScenario, clean_start_gets_no_kept_messages_of_an_old_session_whose_rows_arrive_later) {
  begin();
  MqttClient& sender = add("sender", 0);
  for (const size_t node : {0, 1}) sim_->inject(NodeFault::isolation, node, 1h);
  wait(12s);
  MqttClient& subscriber = add_late("subscriber", 1, "a");
  publish(sender, 5, {"a"}, 1s);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n2");
  wait(3s);
  for (const char* const peer : {"n2", "n1"}) {
    sim_->fabric().heal("n0", peer);
    sim_->fabric().heal(peer, "n0");
    wait(10s);
  }
  sim_->heal();
  EXPECT_EQ(received(subscriber), 0u);
}

// A subscriber of n0 makes a clean start on the isolated n2, whose disk delays the CONNACK. n2 gets ten messages
// before the clean start takes effect, and five afterwards.
class DelayedCleanStart : public ClusterScenario {
 protected:
  void SetUp() override {
    begin();
    subscriber_ = &add("subscriber", 0, "a");
    MqttClient& sender = add("sender", 2);
    sim_->inject(NodeFault::isolation, 2, 1h);
    publish(sender, 10, {.topic = "a", .qos = 2}, 10ms);
    wait(12s);
    sim_->inject(NodeFault::hanging_disk, 2, 2s);
    subscriber_->start_clean();
    subscriber_->leave(Ending::disconnected, 0s, "n2");
    wait(500ms);
    publish(sender, 5, {"a"}, 10ms);
  }
  void resume_old_session(Ending how, const std::string& host) {
    subscriber_->cancel_clean_start();
    subscriber_->leave(how, 0s, host);
    wait(3s);
    ASSERT_TRUE(subscriber_->history().visits.back().session_present);
    connections_ = subscriber_->history().visits.size();
  }
  void expect_all_messages_without_a_takeover() {
    sim_->heal();
    EXPECT_EQ(received(*subscriber_), 15u);
    EXPECT_EQ(subscriber_->history().visits.size(), connections_);
  }

  MqttClient* subscriber_ = nullptr;
  size_t connections_ = 0;
};

TEST_F(DelayedCleanStart, resumed_session_gets_all_messages) {
  sim_->fabric().cut("subscriber", "n2");  // so n2 completes the CONNECT
  resume_old_session(Ending::dropped, "n0");
  expect_all_messages_without_a_takeover();
}

TEST_F(DelayedCleanStart, moved_session_gets_all_messages) {
  resume_old_session(Ending::dropped, "n1");
  // n2 gets the new rows while it still has the old ones.
  sim_->fabric().heal("n1", "n2");
  sim_->fabric().heal("n2", "n1");
  wait(10s);
  expect_all_messages_without_a_takeover();
}

TEST_F(DelayedCleanStart, session_that_outlasts_the_new_one_gets_all_messages) {
  wait(3s);
  resume_old_session(Ending::session_ended, "n0");
  expect_all_messages_without_a_takeover();
}

TEST_F(ClusterScenario, copies_for_two_ended_sessions_reach_the_next_one_once) {
  begin();
  MqttClient &sender = add("sender", 0), &subscriber = add("subscriber", 1, "a");
  sim_->inject(WayFault::cut, 0, 1, 1h);
  sim_->inject(WayFault::one_way_cut, 0, 2, 1h);
  sim_->inject(WayFault::one_way_cut, 2, 0, 2700ms);
  subscriber.start_clean();
  subscriber.leave(Ending::disconnected, 0s, "n2");
  wait(2500ms);
  for (const uint8_t qos : {1, 2, 1, 2, 2}) publish(sender, 1, {.topic = "a", .qos = qos}, 10ms);
  wait(3s);
  ASSERT_EQ(sim_->status(0).counters.kept_delivered, 5u) << "n0 has copies for the sessions on n1 and n2";
  subscriber.leave(Ending::session_ended, 1s, "n1");
  wait(5s);
  sim_->heal();
  EXPECT_EQ(received(subscriber), 5u);
}

TEST_F(ClusterScenario, node_without_room_to_keep_messages_only_routes_them) {
  begin();
  MqttClient& sender = add("sender", 0, {}, false);
  sim_->inject(NodeFault::isolation, 0, 1h);
  wait(5s);
  sim_->inject(NodeFault::low_disk, 0, 1h);
  wait(3s);
  publish(sender, 5, {"a"}, 100ms);
  EXPECT_EQ(std::ranges::count_if(sender.history().published, &Publication::refused), 0);
  EXPECT_EQ(acknowledged(sender), 5u);
  EXPECT_EQ(sim_->status(0).counters.kept_bytes, 0u);
  EXPECT_TRUE(sim_->status(0).kept_full);
}

TEST_F(ClusterScenario, node_with_a_low_disk_passes_its_sessions_on_and_takes_none) {
  begin();
  MqttClient &sender = add("sender", 2), &resident = add("resident", 0, "a"), &visitor = add("visitor", 1, "a");
  add("bystander", 0, "a").leave(Ending::disconnected, 30s);
  sim_->inject(NodeFault::low_disk, 0, 1h);
  publish(sender, 30, {"a"}, 100ms);
  visitor.leave(Ending::disconnected, 0s, "n0");
  publish(sender, 30, {"a"}, 100ms);
  EXPECT_EQ(sim_->status(0).counters.sessions_moved_in, 0u);
  for (MqttClient* client : {&resident, &visitor}) client->leave(Ending::disconnected, 0s, "n1");
  wait(3s);
  for (MqttClient* client : {&resident, &visitor}) EXPECT_GE(received(*client), 60u) << client->name();
}

// --- replicas. That of n0 is on n1, that of n1 on n2, and that of n2 on n0.

class FailoverScenario : public ClusterScenario {
 protected:
  /// Adds a subscriber on n0 and a publisher on n2.
  void begin(const ClusterShape& shape = {.replicas = 1}) {
    ClusterScenario::begin(shape);
    subscriber_ = &add("subscriber", 0, "a");
    publisher_ = &add("publisher", 2);
  }
  void send(size_t count, Duration interval = 1ms) { publish(*publisher_, count, {.topic = "a", .qos = 2}, interval); }
  uint64_t failovers(size_t node) { return sim_->replication(node).counters.failovers; }

  MqttClient* subscriber_ = nullptr;
  MqttClient* publisher_ = nullptr;
};

TEST_F(FailoverScenario, messages_in_transit_reach_the_session_once) {
  begin({.nodes = 4, .replicas = 1});  // n0 is not the replica of n2
  send(90, 20ms);
  sim_->fabric().cut("n0", "n2");  // n0 and its replica get ten messages that n2 will send again
  send(10, 50ms);
  sim_->fabric().reset_between("n0", "n2");  // otherwise the kernel of n0 would still send the acknowledgements
  sim_->inject(NodeFault::kill, 0, 1h);
  sim_->fabric().heal("n0", "n2");
  subscriber_->leave(Ending::dropped, 0s, "n1");
  send(400, 10ms);
  wait(5s);
  EXPECT_EQ(received(*subscriber_), 500u);
  EXPECT_EQ(sim_->replication(1).counters.stand_ins, 0u);
}

TEST_F(FailoverScenario, node_of_a_release_below_the_data_level_gets_no_copy) {
  begin({.replicas = 1, .versions = {{1, "0.5.0"}}});  // by its name, n1 would be the replica of n0
  EXPECT_EQ(sim_->replication(0).replicas, std::vector<std::string>{"n2"});
  send(10);
  sim_->inject(NodeFault::kill, 0, 1h);
  subscriber_->leave(Ending::dropped, 0s, "n2");
  send(10);
  wait(15s);
  EXPECT_EQ(failovers(1), 0u);
  EXPECT_EQ(failovers(2), 1u);
  EXPECT_EQ(received(*subscriber_), 20u);
  sim_->set_member(0, false);
  wait(5s);
  EXPECT_EQ(sim_->replication(2).trouble, "n1 runs release 0.5.0, which cannot read a copy; update it");
}

TEST_F(FailoverScenario, messages_that_an_isolated_node_keeps_outlast_its_failover) {
  begin();
  MqttClient &sensor = add("sensor", 0, {}, false), &memory = add("memory", 0, "b", false);
  sim_->inject(NodeFault::isolation, 0, 1h);
  MqttClient& late = add_late("late", 1, "b");
  for (const uint8_t qos : {1, 2}) publish(sensor, 50, {.topic = "b", .qos = qos}, 200ms);
  EXPECT_EQ(acknowledged(sensor), 100u);
  EXPECT_EQ(received(memory), 100u);
  EXPECT_EQ(failovers(1), 1u);
  sim_->inject(NodeFault::power_cut, 0, 1s);
  sim_->heal();
  EXPECT_EQ(received(late), 100u);
}

TEST_F(FailoverScenario, stand_in_delivers_the_kept_messages_and_their_node_does_not_repeat_them) {
  begin();
  MqttClient& sensor = add("sensor", 0, {}, false);
  sim_->inject(WayFault::cut, 0, 2, 1h);
  MqttClient& late = add_late("late", 2, "b");
  publish(sensor, 20, {"b"}, 100ms);
  sim_->inject(NodeFault::kill, 0, 1h);
  wait(20s);
  EXPECT_EQ(received(late), 20u);
  late.leave(Ending::disconnected, 0s, "n1");  // only n2 remembers the names of these messages
  wait(1s);
}

TEST_F(FailoverScenario, local_traffic_continues_if_the_replica_fails_while_messages_are_kept) {
  begin();
  MqttClient& sensor = add("sensor", 0, {}, false);
  sim_->inject(WayFault::cut, 0, 2, 1h);
  MqttClient& late = add_late("late", 2, "b");
  publish(sensor, 20, {"b"}, 100ms);
  sim_->inject(WayFault::one_way_cut, 1, 0, 1h);  // the replica gets some records that n0 also keeps by itself
  publish(sensor, 200, {"b"}, 100ms);
  EXPECT_EQ(acknowledged(sensor), 220u);
  sim_->heal();
  EXPECT_EQ(received(late), 220u);
}

TEST_F(FailoverScenario, suback_waits_for_the_lease_of_a_removed_node) {
  begin();
  MqttClient& sensor = add("sensor", 0, {}, false);
  wait(3s);
  sim_->inject(NodeFault::isolation, 0, 1h);
  sim_->set_member(0, false);
  MqttClient& late = add_late("late", 1, "b");
  publish(sensor, 20, {"b"});
  wait(10s);
  sim_->set_member(0, true);
  sim_->heal();
  EXPECT_EQ(received(late), 20u);
}

TEST_F(FailoverScenario, suback_waits_for_the_lease_of_a_node_that_has_failed_over) {
  begin();
  MqttClient& sensor = add("sensor", 0, {}, false);
  wait(3s);
  // A firewall refuses the connections to n0, so it counts as stopped, and fails over before its leases end.
  sim_->fabric().alias(ClusterSim::dns_name(0), "firewall");
  for (const size_t node : {1, 2}) sim_->fabric().reset_between("n0", ClusterSim::host(node));
  sim_->inject(NodeFault::isolation, 0, 1h);
  ASSERT_TRUE(sim_->world().run_until([&] { return failovers(1) == 1; }, 1500ms, 1ms));
  MqttClient& late = add_late("late", 1, "b");
  publish(sensor, 20, {"b"});
  wait(10s);
  EXPECT_EQ(acknowledged(sensor), 20u);
  sim_->fabric().alias(ClusterSim::dns_name(0), "n0");
  sim_->heal();
  EXPECT_EQ(received(late), 20u);
}

TEST_F(FailoverScenario, publisher_at_an_isolated_node_waits_if_it_or_a_subscriber_has_a_durable_session) {
  begin();
  MqttClient* senders[] = {&add("memory", 0, {}, false), &add("durable", 0)};
  sim_->inject(NodeFault::isolation, 0, 1h);
  wait(3s);
  publish(*senders[0], 1, {"a"});
  publish(*senders[1], 1, {.topic = "b", .qos = 2});
  wait(30s);
  for (const MqttClient* sender : senders) {
    EXPECT_EQ(acknowledged(*sender), 0u) << sender->name();
    EXPECT_EQ(sender->history().visits.size(), 1u) << sender->name();
  }
  sim_->heal();
  for (const MqttClient* sender : senders) EXPECT_EQ(sender->history().visits.size(), 2u) << sender->name();
}

TEST_F(FailoverScenario, nodes_with_stale_dns_get_their_addresses_from_a_third_one) {
  begin();
  MqttClient &sensor = add("sensor", 0, {}, false), &memory = add("memory", 1, "b", false);
  for (const size_t node : {0, 1}) sim_->fabric().alias(ClusterSim::dns_name(node), "nowhere");
  sim_->inject(WayFault::reset, 0, 1, 0s);
  wait(5s);
  publish(sensor, 20, {"b"});
  wait(1s);
  EXPECT_EQ(received(memory), 20u);
}

TEST_F(FailoverScenario, session_without_a_replica_in_sync_is_not_reset) {
  begin();
  MqttClient& client = sim_->add_client({.name = "client", .filter = "b", .timeout = 1h}, 0);
  sim_->heal();
  sim_->inject(WayFault::cut, 0, 1, 1h);
  wait(10s);
  sim_->inject(NodeFault::kill, 0, 1h);
  client.leave(Ending::dropped, 1s, "n2");
  wait(20s);
  sim_->heal();
  const auto fresh = [](const Visit& v) { return v.accepted != kNever && !v.session_present; };
  EXPECT_EQ(std::ranges::count_if(client.history().visits, fresh), 1);
}

TEST_F(FailoverScenario, replica_with_a_low_disk_is_replaced_at_once) {
  begin();
  ASSERT_EQ(sim_->replication(0).replicas, std::vector<std::string>{"n1"});
  sim_->inject(NodeFault::low_disk, 1, 1h);
  wait(10s);
  EXPECT_EQ(sim_->replication(0).replicas, std::vector<std::string>{"n2"});
}

TEST_F(FailoverScenario, missing_replicas_delay_only_a_starting_node) {
  begin();
  sim_->inject(NodeFault::stop, 0, 4s);
  sim_->inject(WayFault::cut, 0, 2, 1h);  // n0 has its own replica, but cannot be that of n2
  wait(30s);
  EXPECT_EQ(sim_->replication(0).counters.replicas_missing, 0u);
  EXPECT_NE(sim_->replication(0).start_obstacle, "");
  EXPECT_EQ(sim_->replication(2).counters.replicas_missing, 1u);
  EXPECT_EQ(sim_->replication(2).start_obstacle, "");
  wait(25s);
  EXPECT_EQ(sim_->replication(0).start_obstacle, "");
}

TEST_F(FailoverScenario, batch_waits_for_its_replica) {
  begin();
  subscriber_->leave(Ending::disconnected, 20s, "n1");
  wait(1s);
  sim_->fabric().cut("n0", "n1");
  send(5, 100ms);
  sim_->inject(NodeFault::lost_disk, 0, 1h);
  wait(25s);
  EXPECT_EQ(received(*subscriber_), 5u);
}

TEST_F(FailoverScenario, silent_replica_delays_acknowledgements_for_two_seconds) {
  begin();
  sim_->inject(NodeFault::hanging_disk, 0, 10s);
  publish(*publisher_, 1, {.topic = "b", .qos = 2}, 1s);
  EXPECT_EQ(acknowledged(*publisher_), 0u);
  wait(1500ms);
  EXPECT_EQ(acknowledged(*publisher_), 1u);
}

TEST_F(FailoverScenario, dropped_message_counts_once_while_a_stand_in_is_unreachable) {
  begin({.nodes = 5, .replicas = 1});
  add("memory", 0, "b", false);
  sim_->inject(WayFault::cut, 1, 2, 1h);
  sim_->inject(NodeFault::kill, 0, 1h);
  wait(15s);
  ASSERT_EQ(failovers(1), 1u);
  publish(*publisher_, 10, {"b"}, 100ms);
  wait(200ms);
  EXPECT_EQ(sim_->status(2).peers[0].counters.dropped_unreachable, 10u);
}

TEST_F(FailoverScenario, thawed_node_keeps_its_memory_sessions_and_publishes_no_will_again) {
  begin();
  MqttClient &memory = add("memory", 0, "quiet", false), &heir = add("heir", 2, "will");
  MqttClient& testator = sim_->add_client({.name = "testator", .will_topic = "will"}, 0);
  sim_->heal();
  sim_->inject(NodeFault::freeze, 0, 30s);
  testator.leave(Ending::dropped, 40s);
  subscriber_->leave(Ending::abandoned, 8s, "n2");
  send(200, 100ms);
  wait(1s);
  EXPECT_EQ(received(*subscriber_), 200u);
  EXPECT_EQ(received(heir), 1u);
  sim_->heal();
  EXPECT_EQ(received(heir), 1u);
  EXPECT_EQ(memory.history().visits.size(), 1u);
  EXPECT_EQ(sim_->replication(0).shard, "n0#1");
}

TEST_F(FailoverScenario, removed_replica_does_not_take_over) {
  begin();
  subscriber_->leave(Ending::disconnected, 30s);
  sim_->inject(WayFault::cut, 0, 1, 1h);
  send(50, 100ms);
  sim_->inject(NodeFault::kill, 0, 1h);
  wait(20s);
  EXPECT_EQ(failovers(1), 0u);
}

TEST_F(FailoverScenario, removed_replica_does_not_take_over_although_the_witnesses_know_no_later_batch) {
  begin();
  subscriber_->leave(Ending::disconnected, 1min);
  wait(3s);
  sim_->inject(WayFault::cut, 0, 1, 1h);
  wait(20s);
  ASSERT_EQ(sim_->replication(0).counters.replicas_missing, 1u);
  sim_->inject(NodeFault::kill, 0, 1h);
  wait(20s);
  EXPECT_EQ(failovers(1), 0u);
}

TEST_F(FailoverScenario, outage_of_the_whole_network_replaces_no_node) {
  begin();
  for (size_t node = 0; node < 2; ++node) sim_->inject(NodeFault::isolation, node, 1h);
  send(10, 1min);
  sim_->fabric().heal("n1", "n2");
  sim_->fabric().heal("n2", "n1");
  wait(5s);
  sim_->heal();
  EXPECT_EQ(failovers(0) + failovers(1) + failovers(2), 0u);
  EXPECT_EQ(subscriber_->history().visits.size(), 1u);
}

TEST_F(FailoverScenario, another_core_replaces_a_missing_replica_after_a_minute) {
  begin();
  sim_->inject(WayFault::cut, 0, 1, 1h);
  wait(55s);
  EXPECT_EQ(sim_->replication(0).counters.replicas_missing, 1u);
  wait(10s);
  EXPECT_EQ(sim_->replication(0).replicas, std::vector<std::string>{"n2"});
}

TEST_F(FailoverScenario, stand_in_fails_over_too) {
  begin({.nodes = 5, .replicas = 2});
  subscriber_->leave(Ending::disconnected, 10s, "n3");
  send(100, 10ms);
  sim_->inject(NodeFault::kill, 0, 1h);
  ASSERT_TRUE(sim_->world().run_until([&] { return failovers(1) == 1; }, 5s, 1ms));
  sim_->inject(NodeFault::kill, 1, 1h);
  wait(20s);
  EXPECT_EQ(received(*subscriber_), 100u);
}

TEST_F(FailoverScenario, announced_restart_needs_no_failover) {
  begin();
  sim_->inject(NodeFault::stop, 0, 20s);
  send(25, 1s);
  EXPECT_EQ(failovers(1), 0u);
}

TEST_F(FailoverScenario, node_with_an_empty_disk_does_not_overwrite_its_replica) {
  begin();
  subscriber_->leave(Ending::disconnected, 10s);
  send(100, 10ms);
  sim_->inject(NodeFault::lost_disk, 0, 10ms);
  wait(20s);
  EXPECT_EQ(received(*subscriber_), 100u);
}

TEST_F(FailoverScenario, node_with_a_restored_disk_does_not_overwrite_its_replica) {
  begin();
  subscriber_->leave(Ending::disconnected, 10s);
  const auto restore = sim_->snapshot(0);
  send(100, 10ms);
  restore(10ms);
  wait(20s);
  EXPECT_EQ(received(*subscriber_), 100u);
  EXPECT_EQ(sim_->replication(0).counters.disks_restored, 1u);
}

TEST_F(FailoverScenario, restored_host_waits_for_its_replica) {
  begin();
  subscriber_->leave(Ending::disconnected, 10s, "n0");
  const auto restore = sim_->snapshot(0);
  send(100, 10ms);
  wait(1500ms);
  restore(10ms);
  sim_->inject(NodeFault::power_cut, 1, 30s);
  wait(25s);
  EXPECT_EQ(sim_->replication(0).counters.disks_restored, 1u);
  sim_->heal();
  EXPECT_EQ(received(*subscriber_), 100u);
}

TEST_F(FailoverScenario, restored_replica_waits_for_the_host) {
  begin();
  subscriber_->leave(Ending::disconnected, 10s, "n2");
  wait(1s);
  const auto restore = sim_->snapshot(1);
  send(100, 10ms);
  wait(1500ms);
  restore(10ms);
  sim_->inject(NodeFault::power_cut, 0, 40s);
  wait(35s);
  EXPECT_EQ(sim_->replication(1).counters.failovers, 0u);
  sim_->heal();
  EXPECT_EQ(received(*subscriber_), 100u);
}

TEST_F(FailoverScenario, node_with_a_full_disk_gives_its_sessions_up) {
  begin();
  sim_->inject(NodeFault::full_disk, 0, 1h);
  subscriber_->leave(Ending::dropped, 5s, "n2");
  send(100, 100ms);
  wait(5s);
  EXPECT_EQ(received(*subscriber_), 100u);
  EXPECT_NE(sim_->replication(0).journal_fault, "");
}

TEST_F(FailoverScenario, client_gets_its_session_within_three_seconds_of_an_orderly_stop) {
  begin();
  sim_->inject(NodeFault::stop, 0, 1h);
  subscriber_->leave(Ending::dropped, 100ms, "n2");
  send(30, 100ms);
  EXPECT_TRUE(subscriber_->history().visits.back().session_present);
  EXPECT_GT(received(*subscriber_), 0u);
}

TEST_F(FailoverScenario, long_queue_moves_in_pages_and_arrives_once_although_its_node_fails) {
  begin();
  subscriber_->hang();
  publish(*publisher_, 400, {.topic = "a", .filler = 50'000, .qos = 2}, 20ms);
  wait(5s);
  ASSERT_EQ(acknowledged(*publisher_), 400u);
  const auto to_n1 = [&] { return sim_->status(0).peers.front().counters; };
  subscriber_->leave(Ending::dropped, 0s, "n1");
  for (int step = 0; step < 5000 && to_n1().spool_records == 0; ++step) wait(1ms);
  ASSERT_GT(to_n1().spool_records, 0u);
  EXPECT_LT(to_n1().spool_bytes, 10'000'000u);
  sim_->inject(NodeFault::power_cut, 0, 30s);
  wait(15s);
  subscriber_->leave(Ending::dropped, 0s, "n1");  // after a refusal it has tried its dead node
  wait(10s);
  EXPECT_EQ(received(*subscriber_), 400u);
}

TEST_F(FailoverScenario, limit_of_the_mqueue_drops_nothing_that_has_waited_for_the_cluster) {
  begin({.mqueue_messages_max = 10, .replicas = 1});
  for (const NodeFault fault : {NodeFault::stop, NodeFault::kill}) {
    const size_t before = received(*subscriber_);
    sim_->inject(fault, 0, 20s);
    send(100, 250ms);
    sim_->heal();
    EXPECT_EQ(received(*subscriber_) - before, 100u);
    wait(2min);
  }
}

TEST_F(FailoverScenario, node_that_cannot_write_gives_its_sessions_up_and_keeps_its_memory_sessions) {
  begin();
  MqttClient& memory = add("memory", 0, "a", false);
  sim_->inject(NodeFault::failing_disk, 0, 1h);
  subscriber_->leave(Ending::abandoned, 5s, "n1");
  publish(*publisher_, 100, {"a"}, 100ms);
  wait(3s);
  EXPECT_EQ(received(*subscriber_), 100u);
  EXPECT_EQ(received(memory), 100u);
  EXPECT_FALSE(sim_->status(0).ready);
}

TEST_F(FailoverScenario, node_whose_disk_answers_again_keeps_its_new_shard) {
  begin();
  sim_->inject(NodeFault::hanging_disk, 0, 20s);
  send(1, 30s);
  EXPECT_EQ(failovers(1) + failovers(2), 1u);
}

TEST_F(FailoverScenario, stand_in_routes_a_stored_message_to_memory_sessions) {
  begin();
  MqttClient &memory = add("memory", 2, "b", false), &sender = add("sender", 0);
  sim_->inject(NodeFault::hanging_disk, 0, 30s);
  publish(sender, 1, {.topic = "b", .qos = 2}, 25s);
  EXPECT_EQ(received(memory), 1u);
}

TEST_F(FailoverScenario, node_without_the_routes_of_a_member_stays_unready) {
  begin({.nodes = 5, .replicas = 1});
  sim_->inject(NodeFault::lost_disk, 4, 5s);
  sim_->inject(WayFault::cut, 4, 2, 1h);
  wait(5min);
  EXPECT_FALSE(sim_->status(4).ready);
  EXPECT_TRUE(sim_->status(4).obstacle.contains("routes of n2")) << sim_->status(4).obstacle;
}

TEST_F(FailoverScenario, messages_for_memory_sessions_pass_a_durable_one_in_the_minority) {
  begin({.nodes = 5, .replicas = 1});
  MqttClient &memory = add("memory", 0, "b", false), &sender = add("sender", 2, {}, false);
  for (const size_t minority : {0, 2})
    for (const size_t majority : {1, 3, 4}) sim_->inject(WayFault::cut, minority, majority, 1h);
  publish(*publisher_, 1, {"a"}, 1s);
  publish(sender, 50, {"b"}, 100ms);
  EXPECT_EQ(acknowledged(*publisher_), 0u);
  EXPECT_EQ(acknowledged(sender), 50u);
  EXPECT_EQ(received(memory), 50u);
}

TEST_F(FailoverScenario, successor_publishes_the_will_of_a_memory_session_once) {
  begin();
  MqttClient& heir = add("heir", 2, "will");
  for (const NodeFault fault : {NodeFault::kill, NodeFault::isolation}) {
    MqttClient& testator = sim_->add_client(
        {.name = "testator" + std::to_string(received(heir)), .durable = false, .will_topic = "will", .timeout = 1h},
        0);
    sim_->heal();
    const size_t before = received(heir);
    sim_->inject(fault, 0, 1h);
    wait(20s);
    EXPECT_GT(received(heir), before);
    sim_->heal();
    EXPECT_GT(testator.history().visits.size(), 1u);
  }
  EXPECT_EQ(received(heir), 3u);
}

TEST_F(FailoverScenario, will_does_not_follow_the_next_connack_of_its_client) {
  begin();
  MqttClient& heir = add("heir", 2, "will");
  MqttClient& testator = sim_->add_client({.name = "testator", .durable = false, .will_topic = "will"}, 0);
  sim_->heal();
  sim_->inject(NodeFault::kill, 0, 1h);
  testator.leave(Ending::dropped, 0s, "n2");
  wait(20s);
  EXPECT_EQ(received(heir), 0u);
  EXPECT_EQ(testator.history().visits.size(), 2u);
}

TEST_F(FailoverScenario, removed_core_does_not_bring_its_old_sessions_back) {
  begin();
  subscriber_->leave(Ending::disconnected, 10s, "n1");
  send(50, 10ms);
  sim_->inject(NodeFault::power_cut, 0, 1h);
  sim_->set_member(0, false);
  wait(30s);
  sim_->set_member(0, true);
  sim_->heal();
  EXPECT_EQ(received(*subscriber_), 50u);
  EXPECT_EQ(sim_->replication(0).counters.shards_discarded, 1u);
}

TEST_F(FailoverScenario, leaving_node_passes_its_sessions_on) {
  begin();
  send(100);
  EXPECT_TRUE(sim_->drain(0));
  EXPECT_EQ(sim_->status(0).counters.sessions_moved_out, 1u);
}

}  // namespace
}  // namespace ph::sim
