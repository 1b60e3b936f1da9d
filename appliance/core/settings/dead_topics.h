// Finds deny rules that name a topic otherwise than the rules see it: after the rewrite rules, and without the
// mountpoint. A part of check_dead_rules(). Pure.
#pragma once

#include "core/settings/at.h"
#include "core/settings/diagnostic.h"
#include "core/settings/settings.h"

namespace ph::settings {

void check_dead_topics(const At& broker, const Settings& settings, Diagnostics& out);

}  // namespace ph::settings
