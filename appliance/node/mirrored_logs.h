// The logs of a node that have a copy on another core, and those that get the events of failed nodes.
#pragma once

#include "node/route_queues.h"
#include "service/mirror/spool_copies.h"

namespace ph::node {

/// All references must outlive the result. Errors: of the store, file.*, spool.newer_version.
Result<std::unique_ptr<mirror::SpoolCopies>> open_spool_copies(const settings::Settings& settings, const Ports& ports,
                                                               Storage& storage, const RouteQueues& queues,
                                                               mirror::Cluster cluster);

}  // namespace ph::node
