// Finds the patterns of categories and files that are written in the syntax of a shell or of a regular expression.
// Only `*` is a wildcard here, so such a pattern selects nothing, and the mask or the exclusion that it stands for
// would be ignored. Pure.
#pragma once

#include "core/settings/diagnostic.h"
#include "core/settings/document.h"

namespace ph::settings {

void check_dead_patterns(const Value& root, Diagnostics& out);

}  // namespace ph::settings
