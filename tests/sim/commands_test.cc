// Commands from an application in the datacenter, through a relay, to a device behind a gateway. Default settings.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "codec/json/read.h"
#include "node/assembly.h"
#include "sim/mqtt_client.h"
#include "sim/node.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

struct CommandPath {
  explicit CommandPath(uint64_t seed, bool subscribes = true) : world(seed) {
    fabric.certifies_hosts = true;
    const std::string receiver = "[receiver]\nlink = '0.0.0.0:3706'\ntls = true\ndir = '/events'\n";
    const auto link_to = [](const std::string& host) {
      return "[[route]]\nname = 'all'\nto = ['up']\n[[upstream]]\nname = 'up'\ntls = true\naddresses = ['" + host +
             ":3706']\n";
    };
    add("dc", receiver + R"(
[[receiver.peer]]
name = "shop"
commands = ["to/{node}/#"]
command_expiry = "1h"
[[receiver.peer]]
name = "relay"
relay_commands = ["shop"]
[[broker.acl]]
permission = "allow"
action = "subscribe"
topics = ["$SYS/commands/#"]
[[route]]
name = "all"
to = ["files"]
)");
    add("relay", receiver + link_to("dc"));
    add("shop", link_to("relay") + (subscribes ? "[[upstream.subscribe]]\nfilter = 'to/{node}/#'\n" : ""));
    application.start();
    device.start();
    world.run_for(20s);
  }
  void add(const std::string& name, const std::string& tables) {
    const std::string config = "[node]\nname = '" + name + "'\ndata_dir = '/data'\n" + R"(
[tls]
ca = "/ca"
cert = "/cert"
key = "/key"
[broker]
workers = 2
[[listener]]
bind = "0.0.0.0:1883"
tls = false
allow_anonymous = true
)" + tables;
    const auto pause = [this] { return std::optional(downtime); };
    nodes.emplace_back(world, fabric, NodeOptions{.name = name, .config = config, .restart_after = pause}).start();
  }
  void command(uint8_t qos, size_t filler = 0, bool retain = false) {
    sent.push_back(std::to_string(sent.size()));
    application.publish({"to/shop/" + std::to_string(sent.size() % 3), sent.back(), filler, qos, retain});
  }
  std::vector<std::string> received() const {
    std::vector<std::string> out;
    for (const Receipt& one : device.history().received) out.push_back(one.token);
    return out;
  }
  /// Strikes one of the first `count` nodes, or a link.
  void strike(size_t count) {
    Random& random = world.random();
    Node& node = nodes[random.below(count)];
    if (!node.up() || random.below(5) == 0) return fabric.reset_between("relay", random.below(2) ? "dc" : "shop");
    if (random.below(5) == 0) return node.reload();
    node.arm(random.below(2) ? Crash::kill : Crash::power_cut, 1 + random.below(8));
  }
  void settle() {
    for (Node& node : nodes) node.disarm();
    for (int i = 0; i < 120 && received().size() < sent.size(); ++i) world.run_for(5s);
    world.run_for(20s);
  }
  uint64_t carried() { return fabric.way("shop", "relay").carried + fabric.way("relay", "shop").carried; }

  Duration downtime = 200ms;  // after a crash
  World world;
  Fabric fabric{world};
  std::deque<Node> nodes;
  MqttClient application{world, fabric, {.name = "application"}, [] { return "dc"; }};
  MqttClient device{world, fabric, {.name = "device", .filter = "to/shop/+", .qos = 2}, [] { return "shop"; }};
  std::vector<std::string> sent;
};

TEST(Commands, each_arrives_once_and_in_order_across_crashes_of_all_nodes) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    CommandPath path(seed);
    for (int round = 0; round < 15; ++round) {
      for (int i = 0; i < 10; ++i) path.command(2, i == 0 ? 40'000 : 0);
      path.world.run_for(static_cast<int>(path.world.random().below(40)) * 1ms);
      path.strike(3);
      path.world.run_for(8s);
    }
    path.settle();
    ASSERT_EQ(path.received(), path.sent) << "seed " << seed;
  }
}

/// QoS 1 lets both clients repeat a message, so the application finishes first, and the device keeps its connection.
TEST(Commands, qos_1_arrives_once_across_crashes_of_datacenter_and_relay) {
  uint64_t repeated = 0;
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    CommandPath path(seed);
    path.fabric.cut("relay", "shop");
    for (int i = 0; i < 300; ++i) path.command(1);
    for (int i = 0; i < 600 && !path.application.at_rest(); ++i) path.world.run_for(100ms);
    path.fabric.heal_all();
    for (size_t arrived = 20; arrived < 300; arrived += 50) {
      for (int i = 0; i < 30'000 && path.device.history().received.size() < arrived; ++i) path.world.run_for(10ms);
      path.strike(2);
    }
    path.settle();
    ASSERT_EQ(path.received(), path.sent) << "seed " << seed;
    for (const MetricValue& one : path.nodes[2].assembly().events().targets().links().front()->metrics())
      if (one.key == "commands_repeated") repeated += one.value;
  }
  EXPECT_GT(repeated, 0U) << "no crash has hit a command in flight";
}

/// Short-lived commands, while nodes, links and the device fail for about as long as a command lives.
class ExpiringCommands {
 public:
  explicit ExpiringCommands(uint64_t seed) : path_(seed) {
    outcomes_.start();
    second_.start();
    path_.world.run_for(5s);
  }

  void round() {
    path_.downtime = draw(3) == 0 ? 200ms : draw(20) * 1000ms;
    const int moment = draw(8);
    for (int i = 0; i < 8; ++i) {
      if (i == moment) disturb();
      const std::string token = std::to_string(++commands_);
      path_.application.publish({.topic = draw(2) == 0 ? "to/shop/door" : "to/shop/second/lamp",
                                 .token = token,
                                 .qos = static_cast<uint8_t>(draw(3)),
                                 .expiry = 1 + draw(15),
                                 .correlation = token});
      path_.world.run_for(draw(4) == 0 ? draw(1000) * 1ms : draw(10) * 1ms);
    }
    path_.world.run_for(draw(10) * 1s);
    path_.fabric.heal_all();
  }

  /// An application takes each outcome but `unknown` at its word, and may send the command again. Adds to `counts`.
  void judge(std::map<std::string, size_t>& counts) {
    for (Node& node : path_.nodes) node.disarm();
    path_.world.run_for(3min);
    for (const Receipt& report : outcomes_.history().received) {
      const std::string outcome = text_field(parse_object_or_empty(report.token), "outcome");
      ++counts[outcome];
      const MqttClient& device = report.topic.ends_with("door") ? path_.device : second_;
      const bool has_run = std::ranges::count(device.history().received, report.correlation, &Receipt::token) > 0;
      if (outcome == "acknowledged") {
        EXPECT_TRUE(has_run) << report.token;
      } else if (outcome != "unknown" && outcome != "at_gateway" && outcome != "sent") {
        EXPECT_FALSE(has_run) << report.token;
      }
    }
  }

 private:
  int draw(uint64_t bound) { return static_cast<int>(path_.world.random().below(bound)); }

  void disturb() {
    MqttClient& device = draw(2) == 0 ? path_.device : second_;
    const int kind = draw(8);
    if (kind == 0) return path_.fabric.cut("relay", draw(2) == 0 ? "dc" : "shop");
    if (kind == 1) device.hang();
    if (kind == 2) return path_.strike(3);
    if (kind <= 4) device.leave(draw(2) == 0 ? Ending::dropped : Ending::disconnected, draw(4000) * 1ms);
    if (Node& gateway = path_.nodes[2]; kind >= 4 && gateway.up())
      gateway.arm(draw(2) == 0 ? Crash::kill : Crash::power_cut, 1 + draw(12));
  }

  CommandPath path_;
  MqttClient outcomes_{
      path_.world, path_.fabric, {.name = "outcomes", .filter = "$SYS/commands/#"}, [] { return "dc"; }};
  MqttClient second_{path_.world,
                     path_.fabric,
                     {.name = "second",
                      .filter = "to/shop/second/+",
                      .qos = static_cast<uint8_t>(draw(3)),
                      .durable = draw(2) == 0,
                      .pace = draw(2) * 50ms},
                     [] { return "shop"; }};
  size_t commands_ = 0;
};

TEST(Commands, one_that_has_run_is_never_reported_as_expired) {
  std::map<std::string, size_t> counts;
  for_each_seed(kSimCommand, seed_range(number_from("PH_SIM_SEEDS", 20)), [&](uint64_t seed) {
    ExpiringCommands run(seed);
    for (int round = 0; round < 20; ++round) run.round();
    run.judge(counts);
  });
  if (counts["at_gateway"] < 1000) return;  // a few seeds need not have each outcome
  for (const char* outcome : {"acknowledged", "expired", "unknown"}) EXPECT_GT(counts[outcome], 0U) << outcome;
}

TEST(Commands, they_wait_for_an_hour_but_the_last_retained_one_stays) {
  CommandPath path(1);
  path.nodes[2].crash(Crash::kill);
  path.world.run_for(5min);
  path.command(1, 0, true);  // replaced by the fourth one
  path.command(0);
  path.command(1);
  path.command(1, 0, true);
  path.world.run_for(10min);
  path.command(1);
  path.world.run_for(55min);
  path.nodes[2].start();
  path.world.run_for(1min);
  EXPECT_THAT(path.received(), testing::ElementsAre("3", "4"));
  EXPECT_EQ(path.nodes[0].mqtt().dropped_expired.get(), 3U);
}

/// Lifetimes end during crashes and cuts, while commands or their acknowledgements are in flight.
TEST(Commands, none_that_has_run_is_reported_as_expired) {
  uint64_t expired = 0;
  for_each_seed(kSimCommand, seed_range(number_from("PH_SIM_SEEDS", 20)), [&](uint64_t seed) {
    CommandPath path(seed);
    Random& random = path.world.random();
    MqttClient outcomes{
        path.world, path.fabric, {.name = "outcomes", .filter = "$SYS/commands/#"}, [] { return "dc"; }};
    outcomes.start();
    path.world.run_for(5s);
    for (int n = 0; n < 60; ++n) {
      const std::string token = std::to_string(n);
      path.application.publish({.topic = "to/shop/door",
                                .token = token,
                                .expiry = static_cast<uint32_t>(1 + random.below(12)),
                                .correlation = token});
      path.world.run_for(static_cast<int>(random.below(30)) * 1ms);
      if (n % 4 != 3) continue;
      const std::string from = random.chance(0.5) ? "shop" : "relay";
      random.chance(0.5) ? path.strike(3) : path.fabric.cut(from, from == "shop" ? "relay" : "dc");
      path.world.run_for(path.world.between(1s, 20s));
      path.fabric.heal_all();
      path.world.run_for(path.world.between(1s, 20s));
    }
    path.settle();
    for (const Receipt& outcome : outcomes.history().received) {
      if (!outcome.token.contains(R"("outcome":"expired")")) continue;
      ++expired;
      EXPECT_THAT(path.received(), testing::Not(testing::Contains(outcome.correlation))) << outcome.token;
    }
  });
  EXPECT_GT(expired, 0U);
}

TEST(Commands, one_without_a_subscriber_delays_no_other) {
  CommandPath path(1);
  const auto publish_two = [&path] {
    path.world.run_for(5min);
    path.application.publish({"to/shop", "for nobody", 0, 1, false});
    path.command(1);
    path.world.run_for(10s);
  };
  path.nodes[2].crash(Crash::kill);
  publish_two();
  path.nodes[2].start();
  path.world.run_for(60s);  // the first command is kept for two minutes
  EXPECT_EQ(path.received(), path.sent);

  path.fabric.cut("relay", "shop");
  publish_two();
  path.fabric.heal_all();
  path.world.run_for(100s);
  EXPECT_EQ(path.received(), path.sent);
}

TEST(Commands, a_long_one_passes_a_slow_link_in_one_attempt) {
  CommandPath path(1);
  path.fabric.way("shop", "relay") = path.fabric.way("relay", "shop") = {300ms, 1ms, 50'000 / 8.0};
  path.command(1, 1'000'000);
  path.settle();
  EXPECT_EQ(path.received(), path.sent);
  EXPECT_LT(path.carried(), 1'020'000U);
}

TEST(Commands, a_subscription_adds_no_idle_bytes) {
  const auto idle_bytes = [](bool subscribes) {
    CommandPath path(1, subscribes);
    const uint64_t before = path.carried();
    path.world.run_for(20min);
    return path.carried() - before;
  };
  EXPECT_EQ(idle_bytes(true), idle_bytes(false));
}

}  // namespace
}  // namespace ph::sim
