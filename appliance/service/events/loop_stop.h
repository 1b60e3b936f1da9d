// Removes the events that a receiver of an upstream has had already, which ends loops one hop early. An event needs
// only one of the receivers, so one is enough.
#pragma once

#include <vector>

#include "base/bytes.h"
#include "codec/event/passed_nodes.h"
#include "port/event_source.h"

namespace ph::relay {

/// Replaces each sequence of blocks that passed one of `nodes` by a gap block; returns the same bytes if there is none.
/// Positions and number of events stay, because the upstream has these events. Adds the number of removed events to
/// `looped`.
port::Batch without_loops(port::Batch batch, const std::vector<event::NodeMark>& nodes, uint64_t& looped);

}  // namespace ph::relay
