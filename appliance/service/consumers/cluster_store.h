// Performs calls on all members of a cluster. Event plane's loop. Requires Context::peers.
//
// Each member keeps the position and the lease for its own events, so its retention needs no other node, and any member
// can serve the next request. A batch has lines of all members. They are asked in the order of their names, so of two
// runs that begin together, one gets all leases. Members hold no state between two batches.
//
// Service "events" of port::Peers: a Call, answered by the name and detail of an error, and a Batch.
#pragma once

#include "service/consumers/context.h"

namespace ph::consumers {

void serve_members(const Context& context);
/// Errors: chunk.bad_position.
Result<BatchSource> read_cluster(const Context& context, const Call& call);
/// Performs another call than a read. If one member refuses it, the others still perform it.
void call_cluster(const Context& context, const Call& call, const BatchDone& done);

}  // namespace ph::consumers
