// Encodes the records of a peer again, for a node with another clock.
#pragma once

#include "codec/peer/packets.h"
#include "core/session/records.h"

namespace ph::cluster {

/// Encodes the times of a session with another clock, so that its expiry, its will and its messages keep their ages.
void change_clock(peer::MovedSession& moved, const session::Clock& from, const session::Clock& to);

}  // namespace ph::cluster
