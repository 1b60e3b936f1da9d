// The port::Evictor of a node in a cluster: the workers close connections, and the hub counts and moves sessions.
#pragma once

#include <memory>

#include "port/evictor.h"

namespace ph::node {

class BrokerPlane;

/// Requires that `plane` has a hub, and outlives the result.
std::unique_ptr<port::Evictor> make_evictor(BrokerPlane& plane);

}  // namespace ph::node
