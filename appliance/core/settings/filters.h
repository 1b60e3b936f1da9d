// The tables [[route.filter]]: their keys and checks.
#pragma once

#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/settings.h"

namespace ph::settings {

const Table<filter::Rule>& filter_table();
/// `at` is the table of the route.
void check_filters(const Settings& settings, const Route& route, const At& at, Diagnostics& out);

}  // namespace ph::settings
