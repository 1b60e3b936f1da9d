// The action of `posthouse image install`: moves the system, the settings and the events of this machine to a disk.
#pragma once

#include "host/helper/helper.h"
#include "host/revisions/revision_log.h"

namespace ph::cli {

void add_install_action(host::HelperActions& actions);

/// Stops the services that change data or settings. The copy gets the configuration in use, which its first start must
/// not take back, so a pending revision is confirmed.
Result<> stop_for_copy(host::RevisionLog& revisions, const host::Progress& progress);

/// On a medium that was copied, refuses the actions whose changes the new disk would lack. Call it last.
void refuse_changes_after_install(host::HelperActions& actions);
/// Returns true between a complete `image install` and the next boot.
bool just_installed();

}  // namespace ph::cli
