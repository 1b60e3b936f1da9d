// The part of the HTTP API for evacuation and rebalance, with EMQX's paths and names, below /api/v5/load_rebalance:
//
//   POST  /<node>/evacuation/start, /<node>/evacuation/stop
//   POST  /<node>/start, /<node>/stop    a rebalance that the node coordinates
//   GET   /status, /global_status
// The handlers act on this node; ClusterApi selects the node, and merges the global status.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"
#include "service/http/router.h"

namespace ph::admin {

class Rebalancer;

inline constexpr std::string_view kRebalancePath = "/api/v5/load_rebalance";

/// `rebalancer`: null without a cluster. It must outlive the router's requests.
void add_rebalance_routes(http::Router& router, Rebalancer* rebalancer);

/// Returns the global status as a table. Errors: admin.malformed.
Result<std::string> rebalance_text(std::string_view document);

}  // namespace ph::admin
