// Verbs for the machine below the node: `posthouse system`, `firstboot`, `reset` and `console`. They need the appliance
// image, except for `system show`.
#pragma once

#include "host/helper/helper.h"

namespace CLI {
class App;  // NOLINT(readability-identifier-naming): the library's name
}

namespace ph::cli {

/// Adds the actions that need root.
void add_system_actions(host::HelperActions& actions);

void add_system_verbs(CLI::App& app, int& code);

}  // namespace ph::cli
