// Whether the places that a configuration names will do: directories, the API's socket, addresses to listen at. For
// `posthouse config check`, which may run on another machine, and as another user.
#pragma once

#include <string>
#include <vector>

#include "core/settings/parse.h"

namespace ph::io {

/// Adds errors that would make the start of `posthouse run` fail to the outcome's diagnostics: an invalid or impossible
/// directory, another file in place of a socket. Conditions that depend on the user, or that the system creates at
/// start, and absent addresses are only warnings. Does not check if another process uses an address or directory.
/// Errors of names come from the resolver, which may take seconds.
void check_places(settings::Outcome& outcome);

/// Returns only the errors of check_places() about addresses: two listeners reach one address under different names.
std::vector<settings::Diagnostic> clashing_listeners(settings::Outcome outcome);

/// Returns a line for each address to listen at that `after` has, that `before` lacks, and that this machine lacks now.
std::vector<std::string> added_absent_addresses(const settings::Outcome& before, const settings::Outcome& after);

}  // namespace ph::io
