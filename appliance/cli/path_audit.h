// `posthouse audit --path`: compares the origins of events with this receiver, and with others that share its stream.
#pragma once

#include "cli/node.h"

namespace ph::cli {

/// Adds --path and its options to the command. Returns a function that runs the path audit and returns the exit code,
/// or nullopt without --path.
std::function<std::optional<int>(const NodeOptions& node)> add_path_audit(CLI::App& audit);

}  // namespace ph::cli
