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

class FleetTakeover;

struct FleetParts {
  const node::Assembly& assembly;
  const node::Ports& ports;
  const TlsContexts& tls;
  io::FleetTrust& trust;
  fleet::Jobs jobs;
  fleet::Revocations& revocations;
  fleet::RequestNumbers& numbers;
  FleetTakeover& takeover;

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
};

}  // namespace ph
