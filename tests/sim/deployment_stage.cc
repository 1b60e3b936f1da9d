#include "sim/deployment_stage.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "sim/deployment_excuses.h"
#include "sim/durable_copies.h"

namespace ph::sim {

Stage::Stage(uint64_t seed, Deployment deployment, DeliveryLedger::Read read)
    : plan(std::move(deployment)), world(seed, plan.short_timers), ledger(plan, std::move(read)) {
  // A seed has few events, so only small limits make spools overflow and segments end.
  const auto shrink_spools = [](settings::Settings& settings) {
    for (settings::Route& route : settings.routes)
      if (route.spool.size_max) route.spool.size_max->value = 2048;
  };
  for (size_t i = 0; i < plan.hosts.size(); ++i) {
    NodeOptions options{
        .name = plan.hosts[i].name, .config = config_of(plan, i), .adjust = shrink_spools, .segment_bytes = 4096};
    options.link_states = plan.presence;
    options.clock_trusted = [this, i] { return hosts[i].clock_offset == Duration{}; };
    hosts.push_back({std::make_unique<Node>(world, fabric, std::move(options)), plan.hosts[i].listed});
    for (const HostPlan& other : plan.hosts)
      fabric.way(plan.hosts[i].name, other.name).latency = world.between(100us, 40ms);
  }
}  // NOLINT(clang-analyzer-cplusplus.NewDeleteLeaks): `hosts` owns the nodes.

void Stage::start(size_t host) {
  StageHost& own = hosts[host];
  if (!own.exists || own.node->up() || world.now() < own.down_until) return;
  own.node->start();
  if (!own.node->up()) return;
  own.running_since = world.now();
  ledger.set_node_id(host, own.node->id());
  note(own.node->name() + " starts");
}

size_t Stage::produce(size_t host, InputKind input) {
  const size_t event =
      ledger.produce(host, input, world.now(), plan.group_of(host).filters && world.random().chance(0.2));
  excuse_by_policy(ledger, plan, event, faults);
  return event;
}

int64_t Stage::file_time(size_t host) const {
  return (Duration(world.wall().time_since_epoch()) + hosts[host].clock_offset).count();
}

void Stage::move_file_clocks() {
  for (size_t host = 0; host < hosts.size(); ++host) {
    int64_t& clock = hosts[host].node->files().clock_ns;
    clock = std::max(clock, file_time(host));
  }
}

void Stage::note(const std::string& action) {
  log_info("operator_acted", {{"action", action}});
  history += fmt::format("{:7} ms  {}\n", (world.now() - Instant{}) / 1ms, action);
}

std::vector<std::string> files_below(test::MemoryFiles& files, std::string_view prefix) {
  std::vector<std::string> out = files.paths();
  std::erase_if(out, [&](const std::string& path) {
    return !path.starts_with(prefix) || files.inode(path)->kind != port::FileKind::regular;
  });
  return out;
}

std::string bytes_below(test::MemoryFiles& files, std::string_view prefix) {
  std::string out;
  for (const std::string& path : files_below(files, prefix))
    if (!path.ends_with(".gz")) out += files.inode(path)->bytes;
  return out;
}

std::string stored_bytes(Node& node) {
  std::string out = bytes_below(node.files(), "/");
  for (const DurableCopy& copy : durable_copies(node.store())) out += copy.bytes;
  return out;
}

void remove_tree(test::MemoryFiles& files, const std::string& directory) {
  const auto entries = files.list(directory);
  if (!entries) return;
  for (const port::DirectoryEntry& entry : *entries) {
    if (entry.kind == port::FileKind::directory)
      remove_tree(files, directory + "/" + entry.name);
    else
      files.unlink(directory + "/" + entry.name).value();
  }
  files.sync_directory(directory).value();
  files.remove_directory(directory).value();
  files.make_durable(directory);
}

}  // namespace ph::sim
