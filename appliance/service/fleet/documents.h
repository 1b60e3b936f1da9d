// The JSON documents of the API about gateways, with their descriptions. Pure.
#pragma once

#include <array>
#include <boost/json.hpp>
#include <string_view>
#include <vector>

#include "core/fleet/summary.h"
#include "service/http/router.h"

namespace ph::fleet {

/// By the values of State.
inline constexpr std::array<std::string_view, 3> kStateNames = {"online", "away", "silent"};

/// `routes`: also the rows of the routes.
boost::json::object gateway_json(const Row& row, Now now, bool routes);
std::vector<http::Property> gateway_fields(bool routes);

boost::json::object group_json(const Group& group);
std::vector<http::Property> group_fields();

}  // namespace ph::fleet
