// The paths that load balancers and monitors request without credentials. They disclose the name of the node only.
//
//   GET /livez     200 while the process handles requests
//   GET /readyz    200, or 503 while the node waits for the routes of its cluster, evicts clients, or stops
//   GET /status    the same as text, or with ?format=json as an object; EMQX has this path
//   GET /api/v5/load_rebalance/availability_check    as /readyz, at EMQX's path
#pragma once

#include <functional>
#include <string>

#include "service/http/router.h"

namespace ph::admin {

enum class Phase : uint8_t { starting, ready, evacuating, stopping };

struct Health {
  std::function<std::string()> node;  // name
  std::function<Phase()> phase;
};

void add_health_routes(http::Router& router, Health health);

}  // namespace ph::admin
