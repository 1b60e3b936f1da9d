// The event plane over simulated time, disks and networks. `PH_SIM_SEEDS=N` runs N seeds (50 without it), PH_SIM_SEED=S
// runs one again, PH_SIM_FIRST=S begins there, PH_SIM_LOG=1 with the nodes' logs, PH_SIM_GO_ON=1 does not end at the
// first seed that fails.
#include <gtest/gtest.h>

#include <unistd.h>

#include "sim/event_plane.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

bool go_on() {
  return !testing::Test::HasFailure() || std::getenv("PH_SIM_GO_ON");
}

/// One whole run. The seed decides the shape as well.
void run_seed(uint64_t seed, bool several = true, bool disk_faults = true) {
  running_seed = seed;
  alarm(300);  // of real time: one of its steps never ends
  Random random(seed ^ 0x5EED);
  Shape shape = random_shape(random);
  if (!several) shape.connections = 1, shape.hash = false;
  if (!disk_faults) shape.disk_faults = shape.reloads = false;
  EventPlane plane(seed, shape);
  const auto complaints = plane.run();
  std::string all;
  for (const auto& c : complaints) all += c + "\n";
  EXPECT_TRUE(complaints.empty()) << all << plane.describe() << "again: PH_SIM_SEED=" << seed;
}

TEST(EventPlaneSim, without_faults_everything_arrives_once_and_in_order) {
  quiet();
  for (uint64_t seed = 1; seed <= 3; ++seed) {
    running_seed = seed;
    Shape shape;
    shape.faults = false;
    shape.load = 10s;
    shape.relays = seed - 1;
    EventPlane plane(seed, shape);
    const auto complaints = plane.run();
    EXPECT_TRUE(complaints.empty()) << complaints.front() << "\n" << plane.describe();
    EXPECT_GT(plane.lines(), 100u);
    EXPECT_EQ(plane.surplus(), 0u);
  }
}

/// The receiver has room for a few seconds of lines, and only retention makes more room. A consumer reads the chunks.
TEST(EventPlaneSim, quota_and_retention_pass_each_line_once) {
  quiet();
  for (running_seed = 1; running_seed <= 5; ++running_seed) {
    SCOPED_TRACE(running_seed);
    World world(running_seed);
    Fabric fabric(world);
    Node edge(world, fabric, {.name = "e", .config = R"(
      node = { name = "e", data_dir = "/data" }
      agent = { dir = "/in", mode = "spool" }
      upstream = [{ name = "next", addresses = ["d:3706"], insecure_plain = true }]
      route = [{ name = "all", to = ["next"] }])"});
    Node far(world, fabric, {.name = "d", .config = R"(
      node = { name = "d", site = "far", data_dir = "/data" }
      route = [{ name = "all", to = ["files"] }]
      [receiver]
      link = "0.0.0.0:3706"
      insecure_plain = true
      dir = "/events"
      category = [{ match = ["*"], chunk_max = "4KiB", chunk_interval = "1s", quota = "16KiB", retain_age = "30s" }])"});
    Producer producer(world, edge, "clicks", 0.03);
    const std::function<void()> date_files = [&] {  // retention reads the modification times
      far.files().clock_ns = Duration(world.wall().time_since_epoch()).count();
      world.after(500ms, nullptr, date_files);
    };
    date_files();
    edge.start();
    far.start();
    producer.start(20s);

    std::map<std::string, std::string> chunks;  // as they were last seen
    size_t present = 0;
    const auto consume = [&] {
      present = 0;
      for (const std::string& path : far.files().paths())
        if (path.starts_with("/events/clicks/") && far.files().inode(path)->kind == port::FileKind::regular)
          present += (chunks[path] = far.files().content(path)).size();
    };
    world.run_for(25s);
    EXPECT_FALSE(edge.idle()) << "the quota holds lines back";
    for (int crashes = 0; crashes < 10; ++crashes) {
      consume();
      world.random().chance(0.5) ? edge.crash(Crash::kill) : far.crash(Crash::power_cut);
      world.run_for(world.between(50ms, 500ms));
      edge.start();
      far.start();
      world.run_for(world.between(1s, 10s));
    }
    ASSERT_TRUE(world.run_until([&] { return consume(), present == 0 && edge.idle(); }, 1h, 1s))
        << edge.describe() << far.describe();
    std::string all;
    for (const auto& [path, bytes] : chunks) all += bytes;
    EXPECT_EQ(count_newlines(all), producer.lines().size());
    for (const std::string& line : producer.lines()) ASSERT_TRUE(all.contains(line)) << line;
  }
}

TEST(EventPlaneSim, reloads_lose_nothing_and_repeat_nothing) {
  quiet();
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    running_seed = seed;
    Shape shape;
    shape.faults = false;
    shape.reloads = true;
    shape.publishes = true;
    shape.far = seed % 3 == 0;
    shape.strict = seed % 4 == 0;
    shape.edges = 2;
    shape.relays = seed % 2;
    EventPlane plane(seed, shape);
    const auto complaints = plane.run();
    EXPECT_TRUE(complaints.empty()) << complaints.front() << "\n" << plane.describe();
    EXPECT_EQ(plane.surplus(), 0u);
    for (const auto& [name, node] : plane.nodes()) {
      EXPECT_GT(node->reloads, 0u) << name;
      EXPECT_EQ(node->starts, 1u) << name;
      EXPECT_EQ(node->maybe_duplicates(), 0u) << name;
    }
  }
}

TEST(EventPlaneSim, disks_that_lie_are_found_out) {
  quiet();
  size_t complained = 0;
  for (uint64_t seed = 1; seed <= 5; ++seed) {
    running_seed = seed;
    Shape shape;
    shape.edges = 2;
    shape.lying_disks = true;
    complained += !EventPlane(seed, shape).run().empty();
  }
  EXPECT_GE(complained, 4u);
}

TEST(EventPlaneSim, the_same_seed_is_the_same_run) {
  quiet();
  auto trace = [](uint64_t seed) {
    running_seed = seed;
    Random random(seed);
    EventPlane plane(seed, random_shape(random));
    plane.run();
    return std::pair(plane.world().trace(), plane.describe());
  };
  const auto first = trace(7), second = trace(7);
  EXPECT_EQ(first.first, second.first) << first.second << second.second;
  EXPECT_EQ(first.second, second.second);
}

/// A kind of its own, beside kills, power cuts and full disks.
TEST(EventPlaneSim, disks_that_fail_for_a_while_lose_nothing) {
  quiet();
  const uint64_t first = number_from("PH_SIM_FIRST", 1),
                 seeds = std::max<uint64_t>(5, number_from("PH_SIM_SEEDS", 50) / 5);
  for (uint64_t seed = first; seed < first + seeds && go_on(); ++seed) {
    running_seed = seed;
    alarm(300);
    Random random(seed ^ 0xD15C);
    Shape shape = random_shape(random);
    shape.disk_faults = true;
    EventPlane plane(seed, shape);
    const auto complaints = plane.run();
    std::string all;
    for (const auto& c : complaints) all += c + "\n";
    EXPECT_TRUE(complaints.empty()) << all << plane.describe() << "again: PH_SIM_FIRST=" << seed << " PH_SIM_SEEDS=1";
  }
}

/// Strict: receivers that vanish with batches in their hands make nothing come twice, and nothing is even counted as if
/// it might have.
TEST(EventPlaneSim, strict_publishes_nothing_twice_over_all_receivers) {
  quiet();
  const uint64_t first = number_from("PH_SIM_FIRST", 1),
                 seeds = std::max<uint64_t>(8, number_from("PH_SIM_SEEDS", 50) / 5);
  for (uint64_t seed = first; seed < first + seeds && go_on(); ++seed) {
    running_seed = seed;
    alarm(300);
    Random random(seed ^ 0x57121C7);
    Shape shape = random_shape(random);
    shape.strict = true;
    shape.forgets = false;
    shape.edge_power_cuts = false;
    shape.receivers = 2 + random.below(2);
    EventPlane plane(seed, shape);
    const auto complaints = plane.run();
    std::string all;
    for (const auto& c : complaints) all += c + "\n";
    EXPECT_TRUE(complaints.empty()) << all << plane.describe() << "again: PH_SIM_FIRST=" << seed << " PH_SIM_SEEDS=1";
    EXPECT_EQ(plane.surplus(), 0u) << plane.describe();
    uint64_t maybe = 0;
    for (const auto& [name, node] : plane.nodes()) maybe += node->maybe_duplicates();
    EXPECT_EQ(maybe, 0u) << plane.describe();
  }
}

/// Each seed once found a fault, which also has a test of its own beside the code; together they make long and unusual
/// paths. The first ones are older than shapes with several connections.
TEST(EventPlaneSim, seeds_that_once_failed) {
  quiet();
  for (const uint64_t seed : {93, 179, 192, 203, 302, 385, 408, 422, 572}) run_seed(seed, false, false);
  for (const uint64_t seed : {68, 242, 247}) run_seed(seed, true, false);
}

TEST(SimWorld, a_task_that_asks_for_itself_at_once_is_found_to_spin) {
  World world(1);
  std::function<void()> again = [&] { world.after(0s, nullptr, again); };
  again();
  world.run_for(1s);
  EXPECT_TRUE(world.spins());
  World calm(1);
  std::function<void()> later = [&] { calm.after(1ms, nullptr, later); };
  later();
  calm.run_for(std::chrono::minutes(10));
  EXPECT_FALSE(calm.spins());
}

TEST(EventPlaneSim, nothing_acknowledged_is_lost_nothing_comes_twice_all_is_counted) {
  quiet();
  if (const uint64_t one = number_from("PH_SIM_SEED", 0)) return run_seed(one);
  const uint64_t first = number_from("PH_SIM_FIRST", 1), seeds = number_from("PH_SIM_SEEDS", 50);
  for (uint64_t seed = first; seed < first + seeds && go_on(); ++seed) run_seed(seed);
}

}  // namespace
}  // namespace ph::sim
