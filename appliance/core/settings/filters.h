// The tables [[route.filter]]: their keys and checks.
#pragma once

#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/settings.h"

namespace ph::settings {

const Table<filter::Rule>& filter_table();
Key<Route> drop_scope_key();

/// Returns true if a link can bring events of other nodes to the route.
bool takes_peer_events(const Settings& settings, const Route& route);
/// Returns false if `keep` and `drop` must spare events that may be of other nodes. Masks apply to all events.
bool drops_all_events(const Settings& settings, const Route& route);

/// Returns true if replayed events of a category belong to the route `one` rather than to `other`, and so pass its
/// filters. A route that makes the category of MQTT messages comes first, and then the one that selects the category.
bool is_better_replay_route(const std::vector<Route>& routes, size_t one, size_t other, std::string_view category);

/// `at` is the table of the route.
void check_filters(const Settings& settings, const Route& route, const At& at, Diagnostics& out);

}  // namespace ph::settings
