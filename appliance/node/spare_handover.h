// The spare copies of a link that the configuration no longer has. They are no backlog, so the operator is not asked
// about them. But the reason for such a change is often that the relay is dead, and then they are the only copies.
//
//   the route of the log         the copies go to
//   has a new target             that target
//   is gone                      the same upstream in another route, if possible in a new one
//   is gone with its upstream    a new link of a new route
//   otherwise                    nobody: they are given up
//
// A queue with undelivered or awaited events needs a decision (queue_decisions.h), and is left alone.
#pragma once

#include "core/settings/settings.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::node {

/// Call it after the operator's decisions, and before the logs are opened. Errors: file.*.
Result<> hand_over_spare_copies(const settings::Settings& settings, port::Files& files, port::KeyedStore& store);

}  // namespace ph::node
