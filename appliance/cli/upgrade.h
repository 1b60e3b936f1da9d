// `posthouse upgrade`: the data level of a node or a cluster, and the check before a rollback.
#pragma once

#include <string>

#include "cli/node.h"

namespace ph::host {
class HelperActions;
}

namespace ph::cli {

void add_upgrade_verbs(CLI::App& app, int& code);
/// Adds the action "upgrade-check", with the argument `version`. It needs root, because the store is private.
void add_upgrade_actions(host::HelperActions& actions, const std::string& config);

}  // namespace ph::cli
