// `posthouse cluster`: the nodes that act as one broker.
#pragma once

#include "cli/node.h"

namespace ph::cli {

/// `code` gets the exit code of the verb that is called.
void add_cluster_verbs(CLI::App& app, int& code);

}  // namespace ph::cli
