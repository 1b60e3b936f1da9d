// Whether a node stores the origin details of blocks (codec/event/block.h).
#pragma once

#include "base/data_level.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// Returns true from level 0.3.0 on. A directory below it may come from release 0.1.0, which cannot read blocks with
/// the details, so there a setting must enable origin details or envelopes.
bool stores_origin(const Settings& settings, DataLevel level);

}  // namespace ph::settings
