// Whether a node stores the origin details of blocks (codec/event/block.h).
#pragma once

#include "core/settings/settings.h"

namespace ph::settings {

/// Returns true if a key enables origin details or envelopes. Release 0.1.0 cannot read blocks with the details, so a
/// node without such a key must not store any: it could not return to that release.
bool uses_origin(const Settings& settings);

}  // namespace ph::settings
