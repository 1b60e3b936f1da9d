#include "core/balance/coordinator.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <initializer_list>
#include <optional>

#include "base/random.h"
#include "core/balance/participant.h"

namespace ph::balance {
namespace {

constexpr Duration kSilenceMax = 4s;

using testing::ElementsAre;

/// Nodes a, b, c, ... with the coordinator on a.
struct Model {
  struct Node {
    Participant participant;
    Load load;
    uint64_t incarnation = 1;
    bool reachable = true, settled = true;

    Report report() const {
      const auto& order = participant.order();
      return {incarnation, order ? order->coordinator : "", !participant.is_donor(), load, settled};
    }
  };

  Model(std::initializer_list<Load> loads) {
    for (const Load load : loads) {
      const std::string name(1, static_cast<char>('a' + nodes.size()));
      nodes.emplace(name, Node{Participant(name), load});
    }
  }
  Node& operator[](const std::string& name) { return nodes.at(name); }

  /// Returns the refusal, or an empty text.
  std::string start(const Options& options) {
    Reports reports;
    for (const auto& [name, node] : nodes)
      if (node.reachable) reports[name] = node.report();
    auto started = Coordinator::start("a", options, reports, now);
    if (!started) return started.error().detail;
    coordinator = std::move(*started);
    return "";
  }

  void run(Duration time) {
    for (const Instant end = now + time; now < end; now += kTick) {
      if (coordinator) coordinate();
      for (auto& [name, node] : nodes) evict(node);
    }
  }

  void coordinate() {
    coordinator->tick(kSilenceMax, now);
    const Order order = *peer::unpack<Order>(peer::pack(coordinator->order()));
    if (transcript.empty() || !transcript.back().ends_with(order.state_name()))
      transcript.push_back(std::to_string((now - Instant{}) / 1s) + " " + std::string(order.state_name()));
    for (auto& [name, node] : nodes) {
      if (!node.reachable) continue;
      node.participant.on_order(order, now);
      coordinator->on_report(name, node.report(), now);
    }
  }

  void evict(Node& node) {
    const Load due = node.participant.tick(node.load, kSilenceMax, now);
    const auto next = [&]() -> Load& {
      const auto& names = node.participant.order()->recipients;
      return nodes.at(names[turn++ % names.size()]).load;
    };
    for (uint64_t i = 0; i < due.connected; ++i, --node.load.connected)
      ++(reconnect ? next().connected : node.load.offline);
    for (uint64_t i = 0; i < due.offline && movable; ++i, --node.load.offline) ++next().offline;
  }

  std::map<std::string, Node> nodes;
  std::optional<Coordinator> coordinator;
  Instant now{};
  bool reconnect = true, movable = true;
  size_t turn = 0;
  std::vector<std::string> transcript;  // second and state
};

TEST(Evacuation, passes_its_states_at_the_given_rates) {
  Model m{{5000, 1000}, {}, {}};
  ASSERT_EQ(m.start({.evacuation = true}), "");
  m.run(59s);
  EXPECT_TRUE(m["a"].participant.is_donor());
  EXPECT_FALSE(m["a"].participant.refuses_clients());
  EXPECT_FALSE(m["b"].participant.order());
  m.run(100s);
  EXPECT_THAT(m.transcript, ElementsAre("0 waiting_health_check", "60 evicting_conns", "70 waiting_takeover",
                                        "130 evicting_sessions", "132 prohibiting"));
  EXPECT_TRUE(m["a"].participant.refuses_clients());
  EXPECT_EQ(m["c"].load.offline, 500U);
  m.coordinator->end("stopped");
  m.run(kTick);
  EXPECT_FALSE(m["a"].participant.is_donor());
}

TEST(Evacuation, keeps_a_rate_below_one_for_each_tick) {
  Model m{{100, 0}, {}};
  ASSERT_EQ(m.start({.evacuation = true, .wait_health_check = 0s, .rate = {3, 3}}), "");
  m.run(10s);
  EXPECT_EQ(m["a"].load.connected, 70U);
}

TEST(Evacuation, is_prohibiting_only_while_the_node_is_empty) {
  Model m{{0, 10}, {}};
  m.coordinator = Coordinator::resume("a", {.evacuation = true}, m.now);
  m["a"].settled = m["b"].reachable = false;
  m.run(100s);
  EXPECT_EQ(m["a"].load.offline, 10U);
  m["b"].reachable = true;
  m.run(10s);
  m["a"].settled = true;
  m.run(10s);
  m["a"].load = {1, 1000};
  m.run(10s);
  EXPECT_THAT(m.transcript,
              ElementsAre("0 evicting_sessions", "110 prohibiting", "120 evicting_sessions", "122 prohibiting"));
}

TEST(Evacuation, avoids_nodes_that_are_silent_evacuated_or_not_named) {
  Model m{{0, 10}, {}, {}, {}, {}};
  ASSERT_EQ(m.start({.evacuation = true, .nodes = {"b", "c", "d"}}), "");
  m["b"].reachable = false;
  m.run(5s);
  m["c"].participant.on_order(Coordinator::resume("c", {.evacuation = true}, m.now).order(), m.now);
  m.run(1s);
  EXPECT_THAT(m.coordinator->order().recipients, ElementsAre("d"));
}

TEST(Rebalance, ends_at_the_thresholds) {
  Model m{{9000, 6000}, {}, {}};
  ASSERT_EQ(m.start({}), "");
  m.run(150s);
  EXPECT_THAT(m.transcript, ElementsAre("0 wait_health_check", "60 evicting_conns", "71 wait_takeover",
                                        "131 evicting_sessions", "138 ended"));
  EXPECT_EQ(m.coordinator->result(), "completed");
  EXPECT_EQ(m["a"].load.connected, 3500U);
  EXPECT_EQ(m["a"].load.offline, 2500U);
}

TEST(Rebalance, moves_offline_sessions_if_the_connections_are_balanced) {
  Model m{{10, 0}, {10, 100}};
  ASSERT_EQ(m.start({.sessions = {1, 1.01}}), "");
  m.run(130s);
  EXPECT_EQ(m["a"].load.connected, 10U);
  EXPECT_EQ(m["a"].load.offline, 50U);
}

TEST(Rebalance, completes_and_takes_no_node_below_the_mean) {
  Random random(1);
  for (int round = 0; round < 50; ++round) {
    const auto load = [&] { return Load{random.next() % 1000, random.next() % 1000}; };
    Model m{load(), load(), load(), load()};
    m.reconnect = round % 2 == 0;
    const auto before = m.nodes;
    uint64_t sum = 0;
    for (const auto& [name, node] : before) sum += node.load.connected;
    ASSERT_EQ(m.start({.wait_health_check = 0s, .wait_takeover = 1s, .connections = {1, 1.01}, .sessions = {1, 1.01}}),
              "");
    m.run(10s);
    EXPECT_EQ(m.coordinator->result(), "completed");
    for (const auto& [name, node] : before) EXPECT_GE(m[name].load.connected, std::min(node.load.connected, sum / 4));
  }
}

TEST(Rebalance, repeats_evictions_only_after_a_timeout) {
  Model m{{0, 100}, {}};
  m.movable = false;
  ASSERT_EQ(m.start({.wait_health_check = 0s, .wait_takeover = 0s, .sessions = {1, 1.01}}), "");
  m.run(1s);
  m.movable = true;
  m.run(5s);
  EXPECT_EQ(m["a"].load.offline, 100U);
  m.run(10s);
  EXPECT_EQ(m["a"].load.offline, 50U);
}

TEST(Rebalance, ends_on_all_nodes_within_5_seconds_after_a_failure) {
  for (const std::string failed : {"a", "b", "c"}) {
    Model m{{}, {90'000, 0}, {}};
    ASSERT_EQ(m.start({}), "");
    m.run(61s);
    ASSERT_TRUE(m["b"].participant.refuses_clients());
    m[failed].reachable = false;
    if (failed == "a") m.coordinator.reset();
    m.run(5s);
    for (const auto& [name, node] : m.nodes) EXPECT_FALSE(node.participant.order()) << failed << name;
  }
}

TEST(Rebalance, aborts_after_a_restart_a_conflict_or_a_stall) {
  const auto result_after = [](auto fault) {
    Model m{{0, 9000}, {}};
    EXPECT_EQ(m.start({}), "");
    fault(m);
    m.run(190s);
    return m.coordinator->result();
  };
  const Order other = Coordinator::resume("b", {.evacuation = true}, {}).order();
  EXPECT_EQ(result_after([](Model& m) { ++m["b"].incarnation; }), "aborted: node b has restarted");
  EXPECT_EQ(result_after([&](Model& m) { m["b"].participant.on_order(other, m.now); }), "aborted: node b is busy");
  EXPECT_EQ(result_after([](Model& m) { m.movable = false; }), "aborted: the donors make no progress");
}

TEST(Coordinator, refuses_a_start_with_the_reason) {
  Model m{{900, 0}, {}};
  EXPECT_EQ(m.start({}), "the nodes are balanced within the thresholds");
  EXPECT_EQ(m.start({.nodes = {"a", "x"}}), "node x is unknown or unreachable");
  EXPECT_EQ(m.start({.evacuation = true, .nodes = {"a"}}), "node a is busy or accepts no clients");
  m["b"].reachable = false;
  EXPECT_EQ(m.start({}), "a rebalance needs two available nodes");
  EXPECT_EQ(m.start({.evacuation = true}), "no other node can take the sessions");
}

}  // namespace
}  // namespace ph::balance
