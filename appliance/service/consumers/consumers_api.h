// The routes for the positions of named consumers.
//
//   GET     /api/v5/consumers
//   PUT     /api/v5/events/{category}/consumers/{consumer}   {"position": text}; the response follows the commit
//   DELETE  /api/v5/events/{category}/consumers/{consumer}
#pragma once

#include "service/consumers/lag_meter.h"

namespace ph::consumers {

/// `context` and `meter` must outlive the router's requests.
void add_consumer_routes(http::Router& router, const Context& context, LagMeter& meter);
void add_consumer_backup_routes(http::Router& router, const Context& context, commit::Committer& committer);

}  // namespace ph::consumers
