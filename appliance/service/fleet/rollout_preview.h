// What signed plans would change and where they would fail, before their rollouts begin.
#pragma once

#include <boost/json/object.hpp>
#include <vector>

#include "service/fleet/records.h"
#include "service/fleet/rollout_api.h"
#include "service/http/router.h"

namespace ph::fleet {

/// Requires a result of read_bundle().
boost::json::object preview_json(const RolloutApi& api, const Bundle& bundle);
std::vector<http::Property> preview_fields();

}  // namespace ph::fleet
