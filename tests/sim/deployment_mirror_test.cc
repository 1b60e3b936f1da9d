// Three sites that mirror topics behave like one broker (deployment_mirror.h). seeds.h describes the environment.
#include "sim/deployment_mirror.h"

#include <gtest/gtest.h>

#include "base/join.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

constexpr const char* kMirrorCommand = "tools/dev sim --deployments --seed ";

void run_mirrors(SeedRange seeds, std::map<std::string, uint64_t>& totals) {
  for_each_seed(kMirrorCommand, seeds, [&](uint64_t seed) {
    Mirror mirror(seed);
    const std::vector<std::string> complaints = mirror.run(totals);
    EXPECT_TRUE(complaints.empty()) << join_texts(complaints, "\n") << "\n--- actions\n" << mirror.history();
  });
}

TEST(Mirrors, three_sites_end_as_one_ideal_broker_would) {
  std::map<std::string, uint64_t> totals;
  run_mirrors(seed_range(number_from("PH_SIM_SEEDS", 100)), totals);
  for (const auto& [what, count] : totals) std::puts((what + ": " + std::to_string(count)).c_str());
  EXPECT_GT(totals["messages in order"], 0U);
  EXPECT_GT(totals["topics with one right value"] + totals["topics with several right values"], 0U);
}

TEST(Mirrors, seeds_that_once_failed) {
  constexpr uint64_t kSeeds[] = {
      83000341,  // a local value overtakes older ones that wait for a slow subscriber
      83001803,  // a local value overtakes an older one on its way to another worker
      85001819,  // the values that a restored shop has forgotten still wait at its relay
  };
  std::map<std::string, uint64_t> totals;
  for (const uint64_t seed : kSeeds)
    if (number_from("PH_SIM_SEED", seed) == seed) run_mirrors({seed, seed + 1}, totals);
}

/// A datacenter with retained prices, and a shop that lacks them.
struct PriceList {
  explicit PriceList(size_t prices) {
    fabric.certifies_hosts = true;
    dc.start();
    loader.start();
    for (size_t i = 0; i < prices; ++i) loader.publish({"prices/" + std::to_string(i), "9.99", 100, 1, true});
    EXPECT_TRUE(world.run_until([this] { return loader.at_rest(); }, 10min));
  }
  static NodeOptions options(const std::string& name, const std::string& tables) {
    return {.name = name,
            .config = "[node]\nname = '" + name +
                      "'\ndata_dir = '/data'\n[tls]\nca = '/ca'\ncert = '/cert'\nkey = '/key'\n"
                      "[[listener]]\nbind = '0.0.0.0:1883'\ntls = false\nallow_anonymous = true\n" +
                      tables};
  }
  bool arrives_within(Duration time) {
    return world.run_until([this] { return shop.mqtt().retained.get() == dc.mqtt().retained.get(); }, time);
  }

  const RunningSeed running{kMirrorCommand, 2};
  World world{2};
  Fabric fabric{world};
  Node dc{
      world, fabric,
      options(
          "dc",
          "[receiver]\nlink = '0.0.0.0:3706'\ntls = true\n[[receiver.peer]]\nname = 'shop'\n"
          "commands = ['prices/#']\ncommand_expiry = '30d'\n[[route]]\nname = 'all'\nto = [{ mqtt = '{topic}' }]\n")};
  Node shop{
      world, fabric,
      options("shop",
              "[[upstream]]\nname = 'dc'\ntls = true\naddresses = ['dc:3706']\nsubscribe = [{ filter = 'prices/#' }]\n"
              "[[route]]\nname = 'all'\ntopics = ['sales/#']\nto = ['dc']\n"
              "spool = { size_max = '1MiB', on_full = 'drop_oldest' }\n")};
  MqttClient loader{world, fabric, {.name = "loader", .durable = false}, [] { return "dc"; }};
};

/// The snapshot has no trace of either command, so the shop cannot tell the open one from one that it has never got.
TEST(Mirrors, a_restored_shop_repeats_only_the_commands_with_qos_2_that_it_has_not_confirmed) {
  PriceList list(0);
  list.shop.start();
  MqttClient till{list.world, list.fabric, {.name = "till", .filter = "prices/#", .qos = 2}, [] { return "shop"; }};
  till.start();
  list.world.run_for(10s);
  ASSERT_TRUE(list.world.run_until([&] { return list.shop.between_commits(); }, 10s));
  test::MemoryFiles files = list.shop.files().snapshot();
  const port::WriteBatch store = list.shop.snapshot_store();
  const auto command = [&](const char* text) {
    list.loader.publish({.topic = "prices/tea", .token = text, .qos = 2});
    list.world.run_for(3s);
  };
  command("confirmed");
  list.fabric.cut("shop", "dc");
  command("open");
  list.shop.crash(Crash::power_cut);
  list.fabric.reset_between("shop", "dc");
  list.shop.restore_store(store);
  list.shop.files() = files.snapshot();
  list.fabric.heal("shop", "dc");
  list.shop.start();
  list.world.run_for(1min);
  command("later");
  std::vector<std::string> got;
  for (const Receipt& receipt : till.history().received) got.push_back(receipt.token);
  EXPECT_EQ(got, (std::vector<std::string>{"confirmed", "open", "open", "later"}));
}

TEST(Mirrors, values_down_a_link_share_their_syncs) {
  PriceList list(2000);
  list.shop.start();
  ASSERT_TRUE(list.arrives_within(2min));
  list.world.run_for(5s);
  EXPECT_LT(list.shop.store().syncs, 200U);
}

TEST(Mirrors, values_pass_a_slow_link_that_is_reset_every_few_seconds) {
  PriceList list(5000);
  list.fabric.way("dc", "shop") = list.fabric.way("shop", "dc") = {50ms, 1ms, 30'000};
  list.shop.start();
  int resets = 0;
  for (; resets < 60 && !list.arrives_within(5s); ++resets) list.fabric.reset_between("dc", "shop");
  EXPECT_GT(resets, 2);
  EXPECT_EQ(list.shop.mqtt().retained.get(), 5000U);
}

TEST(Mirrors, values_that_a_full_spool_has_dropped_follow_on_the_open_link) {
  PriceList list(0);
  list.shop.start();
  MqttClient till{list.world, list.fabric, {.name = "till", .durable = false}, [] { return "shop"; }};
  till.start();
  list.world.run_for(10s);
  list.fabric.way("shop", "dc").bytes_per_second = 100'000;
  for (int i = 0; i < 1000; ++i) {
    std::string receipt(10'000, ' ');  // that no link can compress
    for (char& c : receipt) c = static_cast<char>(list.world.random().next());
    till.publish({"sales/" + std::to_string(i), receipt, 0, 1, true});
  }
  list.world.run_for(4min);
  ASSERT_LT(list.dc.mqtt().retained.get(), list.shop.mqtt().retained.get());
  EXPECT_TRUE(list.arrives_within(5min));
}

}  // namespace
}  // namespace ph::sim
