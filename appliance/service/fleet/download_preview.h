// The downloads that the plans of a group will cause, for the preview of a rollout.
#pragma once

#include <boost/json/array.hpp>
#include <vector>

#include "core/fleet/plan.h"
#include "core/fleet/registry.h"
#include "service/admin/columns.h"

namespace ph::fleet {

/// Returns a row for each version that gateways of the group run, and each architecture of its updates.
boost::json::array downloads_json(const Registry& registry, const GroupBundle& group);
std::vector<http::Property> download_fields();

}  // namespace ph::fleet
