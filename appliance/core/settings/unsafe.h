// Errors of safety: the configuration is well-formed and can run, but grants more than its author has chosen. Pure.
//
// parse() returns the settings in spite of such errors, so whatever only reads a configuration works with them.
// Whatever admits a new configuration must look at Outcome::errors(). The one unsafe file that a node starts with is
// the file that it has found at its upgrade (host/revisions/found_config.h).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "core/settings/parse.h"

namespace ph::settings {

/// The alarm for each error of safety in the settings that a node uses.
inline constexpr std::string_view kUnsafeAlarm = "configuration_unsafe";

std::vector<Diagnostic> unsafe_errors(const Outcome& outcome);

/// Turns the errors of safety into warnings, for a change that leaves the file unchanged.
void tolerate_unsafe(Outcome& outcome);

/// Returns the part of the text that decides whether a file is unchanged: all but empty lines and [system], of which
/// only `encrypt` counts. If a gateway has lost its network, the operator at its console must be able to correct the
/// address before anything else.
std::string node_part(std::string_view text);

}  // namespace ph::settings
