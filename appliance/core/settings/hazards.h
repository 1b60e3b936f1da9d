// Checks of configurations that the node could run, but that harm their operator: system files that would be deleted,
// MQTT without encryption on a network, addresses that anybody can claim, a node without any component.
#pragma once

#include "core/settings/diagnostic.h"
#include "core/settings/document.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// Adds errors and warnings to `out`. `settings` has passed check_settings(), which sets the defaults that are read
/// here.
void check_hazards(const Value& root, const Settings& settings, Diagnostics& out);
/// The part of it that finds topic filters like "sensors/*". They are valid, but patterns of categories look so.
void note_stars_in_filters(const Value& root, Diagnostics& out);

}  // namespace ph::settings
