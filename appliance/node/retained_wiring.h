// Joins the routes of a node with the comparison of retained values (service/events/docs/retained_state.md).
#pragma once

#include <memory>

#include "node/targets.h"
#include "service/link/retained_exchange.h"

namespace ph::node {

/// The result refers to the queues and the tap of `context`. Errors: of the store.
Result<std::unique_ptr<relay::RetainedExchange>> open_retained_exchange(const TargetsContext& context);

}  // namespace ph::node
