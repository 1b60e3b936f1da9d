// `posthouse log show` and `posthouse system restart-node`: journalctl and systemctl for administrators without a
// shell.
#pragma once

#include "host/helper/helper.h"

namespace CLI {  // NOLINT(readability-identifier-naming): the library's name
class App;
}

namespace ph::cli {

/// Requires the groups `log` and `system`.
void add_maintenance_verbs(CLI::App& app, int& code);
void add_maintenance_actions(host::HelperActions& actions);

}  // namespace ph::cli
