// Whether the files that a configuration names will do: for `posthouse config check`, which may run where they are not.
#pragma once

#include "core/settings/parse.h"

namespace ph::io {

/// Adds errors of the files that the configuration names to the outcome's diagnostics. If the whole directory of a file
/// is missing on this machine, or the file may not be read, this is only a warning, because it may be correct on the
/// machine of the node.
void check_files(settings::Outcome& outcome);

/// Adds an error if a regular file is UTF-16 without a byte order mark. It counts as an error of safety, so that the
/// file which a node finds at its upgrade still starts.
void check_encoding(settings::Outcome& outcome, const std::string& path, settings::Place place);

}  // namespace ph::io
