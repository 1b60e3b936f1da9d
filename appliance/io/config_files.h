// Whether the files that a configuration names will do: for `posthouse config check`, which may run where they are not.
#pragma once

#include "core/settings/parse.h"

namespace ph::io {

/// Adds errors of the files that the configuration names to the outcome's diagnostics. If the whole directory of a file
/// is missing on this machine, or the file may not be read, this is only a warning, because it may be correct on the
/// machine of the node.
void check_files(settings::Outcome& outcome);

}  // namespace ph::io
