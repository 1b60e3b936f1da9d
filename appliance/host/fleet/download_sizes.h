// Tells the operator what an update costs on the wire, before a rollout begins.
#pragma once

#include <string>
#include <vector>

#include "core/fleet/plan.h"

namespace ph::host {

/// Returns the download of the whole update at `path`, and that from each older version whose update file is in the
/// same directory and which may install it.
Result<std::vector<fleet::Download>> download_sizes(const std::string& path);

}  // namespace ph::host
