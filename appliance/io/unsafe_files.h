// Finds the errors of safety in the files that a configuration names. A running node calls it too, for its alarms.
#pragma once

#include "core/settings/parse.h"

namespace ph::io {

/// Adds an error of safety for each secret that every user can read, each name with two secrets, each text in UTF-16
/// without a byte order mark, and each directory in `exclude`. Skips the files that are missing or damaged;
/// check_files() reports those.
void check_file_safety(settings::Outcome& outcome);

}  // namespace ph::io
