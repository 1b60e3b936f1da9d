// `posthouse rebalance`: evacuation of a node, and rebalance of a cluster.
#pragma once

#include "cli/node.h"

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_rebalance_verbs(CLI::App& app, int& code);

}  // namespace ph::cli
