// The paths that load balancers and monitors request without credentials. On TCP they disclose only the node's name.
//
//   GET /livez     200 while the process handles requests
//   GET /readyz    200, or 503 while the node waits for the routes of its cluster, cannot write the journal of its
//                  cluster, evicts clients, or stops
//   GET /readyz/sessions    also 503 while the node is cut off from the majority, which can apply to all nodes at once
//   GET /status    the same as text, or with ?format=json as an object; EMQX has this path. On the Unix socket
//                  the default is the status document, with the same status code
//   GET /api/v5/load_rebalance/availability_check    as /readyz, at EMQX's path
#pragma once

#include <functional>
#include <string>

#include "service/http/router.h"

namespace ph::admin {

enum class Phase : uint8_t { starting, ready, evacuating, stopping, journal_failed, disk_full };

struct Health {
  std::function<std::string()> node;  // name
  std::function<Phase()> phase;
  std::function<std::string()> status;  // the document of /api/v5/status
  std::function<bool()> serves_sessions = [] { return true; };
};

void add_health_routes(http::Router& router, Health health);

/// Adds the routes of a node that waits to start, for its Unix socket. /api/v5/status has the document of `status`. All
/// other paths respond with 503 and an error, and /status has the members of both.
void add_waiting_routes(http::Router& router, const std::function<std::string()>& status);
/// Adds the health checks of such a node for callers without credentials.
void add_waiting_health(http::Router& router);

}  // namespace ph::admin
