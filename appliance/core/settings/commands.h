// Checks of the keys for commands over links: the filters of a gateway, and the grants of a receiver.
#pragma once

#include "core/settings/at.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// Also sets the default QoS of the filters.
void check_commands(Settings& settings, const At& root, Diagnostics& out);

}  // namespace ph::settings
