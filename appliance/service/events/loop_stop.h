// Removes events that already passed the sites of an upstream, because the remote node would drop them. This prevents
// loops between sites.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "port/event_source.h"

namespace ph::relay {

/// Replaces each sequence of blocks that passed all of `sites` by a gap block; returns the same bytes if there is none.
/// Positions and number of events stay, because the remote site has these events. Adds the number of removed events to
/// `looped`.
port::Batch without_loops(port::Batch batch, const std::vector<std::string>& sites, uint64_t& looped);

}  // namespace ph::relay
