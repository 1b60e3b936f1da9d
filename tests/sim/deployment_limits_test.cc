// Spare copies go first at a limit that is too large for a test of the real program.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "base/log.h"
#include "node/assembly.h"
#include "sim/deployment_stage.h"

namespace ph::sim {
namespace {

TEST(SpareCopies, go_first_at_the_limit_of_source_files) {
  constexpr size_t kFilesMax = 400, kOfOneUser = 300, kBatch = 10;
  const Deployment plan{.groups = {{.name = "edge", .inputs = {InputKind::spool}, .next = {1}},
                                   {.name = "relay", .next = {2}},
                                   {.name = "dc", .targets = {TargetKind::files}}},
                        .hosts = {{"edge", 0}, {"relay", 1}, {"dc", 2}}};
  log_configure(LogLevel::off, false);
  World world(1);
  Fabric fabric(world);
  Node edge(world, fabric, {.name = "edge", .config = config_of(plan, 0), .source_files_max = kFilesMax});
  Node relay(world, fabric, {.name = "relay", .config = config_of(plan, 1)});
  Node dc(world, fabric, {.name = "dc", .config = config_of(plan, 2)});
  size_t written = 0;
  const auto write_files = [&](size_t count) {
    for (const size_t end = written + count; written < end; ++written) {
      // The agent tracks only a window of the backlog of one category.
      const std::string directory = fmt::format("/in/category{}", written % 4);
      const std::string name = fmt::format("2026{:06}.log", written);
      const std::string path = fmt::format("{}/{}", directory, name);
      edge.files().append(path, fmt::format("{}{:05}\n", kEventMark, written));
      edge.files().make_durable(path);
      edge.changed(directory, name);
      if (written % kBatch == 0) world.run_for(5s);
    }
    world.run_for(1min);
  };
  edge.start();
  relay.start();
  ASSERT_TRUE(edge.up() && relay.up());
  const agent::Agent& agent = *edge.assembly().events().agent();

  write_files(2 * kFilesMax);
  EXPECT_GE(agent.spare_files().spare_files, kFilesMax / 4);
  EXPECT_EQ(find_events(stored_bytes(relay)).size(), written);

  relay.stop();
  write_files(kOfOneUser - kBatch);
  EXPECT_EQ(agent.tracked_files() - agent.spare_files().spare_files, kOfOneUser - kBatch)
      << "a backlog has as many places as without spare copies";

  relay.start();
  dc.start();
  world.run_for(2min);
  EXPECT_EQ(find_events(bytes_below(dc.files(), "/events/")).size(), written);
}

}  // namespace
}  // namespace ph::sim
