// The verbs of `posthouse fleet` that change the configuration of a manager or relay.
#pragma once

#include <optional>
#include <string>

#include "cli/helper.h"
#include "cli/node.h"
#include "host/fleet/node_setup.h"

namespace ph::cli {

/// Writes the files into a directory; for "-", to standard output as a tar archive, with `prefix` before each name.
Result<> hand_out(const host::FleetFiles& files, const std::string& directory, const std::string& prefix = {});

/// Performs "config-diff" or "config-apply" without a confirmation, so the files must leave [system] alone.
host::HelperAnswer perform_with_files(const NodeOptions& o, const std::string& action, const host::FleetFiles& files);
/// Returns the document with the text of the running configuration. On failure, prints the error and sets `code`.
std::optional<boost::json::object> configuration_in_use(const NodeOptions& o, int& code);

void add_setup_verbs(CLI::App& fleet, int& code);
void add_takeover_verbs(CLI::App& fleet, int& code);

}  // namespace ph::cli
