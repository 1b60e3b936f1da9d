// The verbs of `posthouse fleet` that change the configuration of a manager or relay.
#pragma once

#include <string>

#include "cli/node.h"
#include "host/fleet/node_setup.h"

namespace ph::cli {

/// Writes the files into a directory; for "-", to standard output as a tar archive, with `prefix` before each name.
Result<> hand_out(const host::FleetFiles& files, const std::string& directory, const std::string& prefix = {});

void add_setup_verbs(CLI::App& fleet, int& code);

}  // namespace ph::cli
