// The verbs backup and restore.
#pragma once

#include <string>

#include "base/result.h"
#include "cli/node.h"
#include "host/helper/helper.h"

namespace ph::cli {

inline constexpr ErrorCode kBackupFailed{"backup.failed"};

/// Adds the actions that read and replace the files of the configuration at `config`; empty: that of the service.
void add_backup_actions(host::HelperActions& actions, const std::string& config);
void add_backup_verbs(CLI::App& app, int& code);

}  // namespace ph::cli
