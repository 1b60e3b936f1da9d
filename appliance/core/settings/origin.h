// Whether a node stores the origin details of blocks (codec/event/block.h).
#pragma once

#include <algorithm>

#include "core/settings/settings.h"

namespace ph::settings {

/// Returns true if a key enables origin details or envelopes. Release 0.1.0 cannot read blocks with the details, so a
/// node without such a key must not store any: it could not return to that release.
inline bool uses_origin(const Settings& settings) {
  const auto in_route = [](const Route& route) {
    return route.origin || std::ranges::any_of(route.to, &Target::envelope);
  };
  return std::ranges::any_of(settings.routes, in_route) ||
         std::ranges::any_of(settings.upstreams, &Upstream::envelope) ||
         std::ranges::any_of(settings.upstreams, [](const Upstream& u) { return u.http.format == PostFormat::otlp; }) ||
         (settings.receiver && std::ranges::any_of(settings.receiver->categories, &Category::envelope));
}

}  // namespace ph::settings
