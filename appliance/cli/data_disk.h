// `posthouse system data-disk` and `unlock-data-disk`: the data of the appliance on a disk of their own.
#pragma once

#include "cli/verbs.h"
#include "host/helper/helper.h"

namespace ph::cli {

/// Adds the verbs to the group `system`.
void add_data_disk_verbs(CLI::App& system, int& code);
void add_data_disk_actions(host::HelperActions& actions);

/// While the data disk is missing, refuses the actions that need the configuration or the data. Call it last.
void refuse_changes_without_data_disk(host::HelperActions& actions);

}  // namespace ph::cli
