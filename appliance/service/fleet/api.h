// The routes of the HTTP API about the fleet. Each node of a cluster answers from its own registry, which has the rows
// of all nodes. Event plane's loop.
#pragma once

#include <string_view>

#include "core/fleet/registry.h"
#include "port/loop.h"
#include "service/fleet/registry_store.h"
#include "service/http/router.h"

namespace ph::fleet {

class GatewayRecords;

inline constexpr const char* kTakeoverPath = "/api/v5/fleet/takeover";
inline constexpr const char* kAuthoritiesPath = "/api/v5/fleet/authorities";
inline constexpr std::string_view kFleetPath = "/api/v5/fleet";
inline constexpr std::string_view kMemberPath = "/api/v5/fleet/self";
inline constexpr std::string_view kAgentPath = "/api/v5/fleet/self/requests";  // takes an AgentRequest
inline constexpr std::string_view kGatewaysPath = "/api/v5/fleet/gateways";
inline constexpr size_t kPageRowsMax = 500;  // bounds the time for which a request occupies the loop

/// The arguments outlive the router's requests.
void add_routes(http::Router& router, Registry& registry, RegistryStore& store, GatewayRecords& records,
                port::Loop& loop);

}  // namespace ph::fleet
