// Performs calls on the chunks, consumers and leases of this node, for its own clients and for other members. Event
// plane's loop. `context` must outlive the calls.
#pragma once

#include "service/consumers/context.h"

namespace ph::consumers {

/// The first batch checks the position, makes a new consumer and takes its lease.
BatchSource read_locally(const Context& context, const Call& call);
/// Performs a call of any kind; a read returns one batch.
void call_locally(const Context& context, const Call& call, const BatchDone& done);

}  // namespace ph::consumers
