// FleetParts: the objects that the manager's and the member's side of a fleet share. Fleet owns them, or outlives them.
#pragma once

#include "daemon/tls_contexts.h"
#include "io/tls/fleet_trust.h"
#include "node/assembly.h"
#include "service/fleet/jobs.h"
#include "service/fleet/metrics.h"
#include "service/fleet/revocations.h"
#include "service/fleet/update_files.h"

namespace ph {

struct FleetParts {
  const node::Assembly& assembly;
  const node::Ports& ports;
  const TlsContexts& tls;
  io::FleetTrust& trust;
  fleet::Jobs jobs;
  fleet::Revocations& revocations;
  fleet::RequestNumbers& numbers;

  const settings::Settings& in_use() const { return *assembly.settings(); }
  std::string directory() const { return settings::fleet_directory(in_use().node.data_dir); }
  fleet::UpdateFiles update_files() const {
    return {ports.files,
            assembly.storage().data_reserve(),
            directory() + "/updates",
            in_use().fleet.updates_max.value,
            {},
            ports.loop.wall_now()};
  }
  /// Returns the sender of requests to fleet.upstream; null without one, and while the event plane changes.
  relay::Requester* requester() const {
    if (assembly.events().changing()) return nullptr;
    for (relay::Upstream* link : assembly.events().targets().links())
      if (link->name() == in_use().fleet.upstream) return &link->requester();
    return nullptr;
  }
};

}  // namespace ph
