// The action of `posthouse image install`: moves the system, the settings and the events of this machine to a disk.
#pragma once

#include "host/helper/helper.h"

namespace ph::cli {

void add_install_action(host::HelperActions& actions);

/// On a medium that was copied, refuses the actions whose changes the new disk would lack, except those that release
/// 0.2.0 performs there. Call it last.
void refuse_changes_after_install(host::HelperActions& actions);
/// Warns on standard error if the action is such an exception.
void warn_after_install(std::string_view action);
/// Returns true between a complete `image install` and the next boot.
bool just_installed();

}  // namespace ph::cli
