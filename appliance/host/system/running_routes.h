// The routes that the kernel has, read without a child process, so that the node can do it on its event loop.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "host/system/network_model.h"

namespace ph::host {

/// By the name of their interface, without metrics.
using RunningRoutes = std::map<std::string, std::vector<NetworkRoute>>;

/// Takes the texts of /proc/net/route and /proc/net/ipv6_route. Pure.
RunningRoutes parse_running_routes(const std::string& ipv4, const std::string& ipv6);

}  // namespace ph::host
