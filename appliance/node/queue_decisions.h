// Queues of unsent events that a change of the configuration left without a reader, because it removed their route or
// target. `posthouse config apply --move-queued | --drop-queued` writes the operator's decisions to queues.json beside
// the configuration; the node carries them out once, at the first start with a configuration that they fit:
//   {"schema": 1, "id": text, "moves": [[route, target, new route, new target], ...], "drops": [[route, target], ...]}
// Store key n/queues has the id of the decisions that were carried out last.
//
// The log of a removed route stays as it is, with a target of another route as its reader (store/spool/handover.h).
// Source files need little: the agent lets a new target of a route continue where the removed one stood.
#pragma once

#include <string>

#include "core/event_routes/route_table.h"
#include "core/settings/settings.h"
#include "port/files.h"
#include "port/keyed_store.h"
#include "store/tally/spool_counts.h"

namespace ph::node {

/// Carries out the decisions in `text`, the content of queues.json; empty: there are none. Call this before the logs
/// and the agent are opened. A crash repeats it. Decisions that are malformed or made for another configuration are
/// logged and ignored. Errors: of the store, file.*.
Result<> carry_out_queue_decisions(const std::string& text, const settings::Settings& settings,
                                   const route::RouteTable& routes, port::Files& files, port::KeyedStore& store,
                                   tally::Books& books);

}  // namespace ph::node
