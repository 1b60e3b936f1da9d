#include "daemon/upgrade.h"

#include <algorithm>
#include <utility>

#include "host/revisions/features.h"
#include "host/revisions/rollback_check.h"
#include "host/update/health.h"
#include "service/upgrade/upgrade_api.h"

namespace ph {
namespace {

/// A package or a container has no slots, so its health gate is the readiness of the node.
std::string finalize_obstacle(const std::function<bool()>& ready) {
  if (!ready()) return "it is not ready; see `posthouse status`";
  const auto machine = update::find_machine();
  if (machine) return update::obstacle_to_finalizing(*machine);
  return machine.error().code == update::machine_errors::no_appliance ? std::string() : machine.error().to_string();
}

upgrade::Preview preview_finalizing(const node::Assembly& assembly) {
  upgrade::Preview out;
  out.changes = host::features_above(assembly.storage().data_level());
  const chunk::FilesSink* const sink = assembly.events().files();
  if (!sink) return out;
  const chunk::ReservePreview found = sink->reserve_preview();
  out.partial = found.partial;
  out.counting = found.counting;
  for (const auto& [category, usage] : found.categories) {
    out.categories.push_back({category, usage.chunks, usage.bytes});
    out.chunks += usage.chunks;
    out.bytes += usage.bytes;
  }
  std::ranges::stable_sort(out.categories, std::greater(), &upgrade::ChunkDeletion::chunks);
  out.categories.resize(std::min(out.categories.size(), upgrade::Preview::kCategoriesMax));
  return out;
}

}  // namespace

Upgrade::Upgrade(node::Assembly& assembly, const node::Ports& ports, io::LevelStore& store, std::function<bool()> ready)
    : assembly_(assembly),
      ports_(ports),
      coordinator_({.node = assembly.settings()->node.name,
                    .level = assembly.storage().data_level(),
                    .loop = ports.loop,
                    .disk = ports.disk,
                    .store = store,
                    .peers = assembly.peers(),
                    .obstacle = std::bind_front(finalize_obstacle, std::move(ready)),
                    .write_level = std::bind_front(&io::LevelStore::set_data_level, &store),
                    .use_level = std::bind_front(&node::Assembly::use_data_level, &assembly),
                    .preview = [&assembly] { return preview_finalizing(assembly); }}) {}

Result<> Upgrade::start(http::Router& router) {
  upgrade::add_routes(router, coordinator_);
  host::add_rollback_route(router,
                           {ports_.loop, checks_, ports_.files, ports_.store, [this] { return assembly_.settings(); }});
  return coordinator_.start();
}

}  // namespace ph
