// The default of route.spool.copies, as far as the settings decide it.
#pragma once

#include "core/settings/settings.h"

namespace ph::settings {

/// Returns whether the spool of a route can get a second copy. Without the key, it has one while the sessions of the
/// node have replicas, which changes with the members of the cluster.
inline bool may_copy_spool(const Settings& settings, const Route& route) {
  return route.spool.copies ? *route.spool.copies > 1 : settings.cluster.enabled() && settings.cluster.replicas != 0U;
}

}  // namespace ph::settings
