// Finds tables and rules that can never match, or that change no decision. Their author believes in a restriction that
// does not exist, so each is an error of safety (unsafe.h). Pure.
#pragma once

#include "core/settings/diagnostic.h"
#include "core/settings/document.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// `settings` has passed check_settings().
void check_dead_rules(const Value& root, const Settings& settings, Diagnostics& out);

}  // namespace ph::settings
