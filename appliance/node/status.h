// The status document of a node (service/admin/status.h). The numbers of the process are arguments, so the simulator
// reads the same document as the program. Event plane's loop.
#pragma once

#include "node/assembly.h"
#include "node/route_watch.h"
#include "service/admin/status.h"

namespace ph::node {

/// Sets the routes and the upstreams, which cost less than the whole document.
void fill_links(const Assembly& assembly, const RouteWatch& routes, admin::Status& s);

/// Returns the document without the facts of the process: version, uptime, alarms, certificates, and the counters of
/// its loops and servers.
admin::Status status_of(const Assembly& assembly, const Ports& ports, const RouteWatch& routes);

}  // namespace ph::node
