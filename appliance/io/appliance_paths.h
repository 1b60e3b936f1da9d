// Finds directories that cannot work on the appliance. Its root is read-only, and it runs no other programs, so a
// directory that is absent there never appears, unless the node may create it.
#pragma once

#include <string_view>
#include <vector>

#include "core/settings/diagnostic.h"

namespace ph::io {

/// Returns an error for each such directory of a configuration; none on other machines. Skips the directories that
/// `before` names too, so that an old mistake does not block a revocation or an update.
std::vector<settings::Diagnostic> impossible_directories(std::string_view text, std::string_view before = {});

}  // namespace ph::io
