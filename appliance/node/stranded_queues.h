// Lists the events that no source of the event plane counts, because their route or target was removed.
#pragma once

#include <vector>

#include "node/event_plane.h"
#include "service/config/stranded_queue.h"

namespace ph::node {

/// Returns none while the event plane changes its routes.
std::vector<config::StrandedQueue> stranded_queues(const EventPlane& events);

}  // namespace ph::node
