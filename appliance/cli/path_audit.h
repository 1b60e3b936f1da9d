// `posthouse audit --path`: compares the origins of events with this receiver, and with others that share its stream.
#pragma once

#include "cli/node.h"

namespace ph::cli {

/// The exit code of both audits if they can prove neither arrival nor loss.
inline constexpr int kAnswerUnknown = 3;

/// Adds --path and its options to the command. Returns a function that runs the path audit and returns the exit code,
/// or nullopt without --path.
std::function<std::optional<int>(const NodeOptions& node)> add_path_audit(CLI::App& audit);

}  // namespace ph::cli
