// The proxy of an upstream, for the connections of the node and of `config check`.
#pragma once

#include <optional>

#include "core/settings/proxy.h"
#include "core/settings/upstream.h"
#include "port/network.h"

namespace ph::relay {

/// Requires checked settings. Returns nullopt if the upstream has no proxy.
inline std::optional<port::Proxy> proxy_of(const settings::Upstream& upstream) {
  const auto url = settings::parse_proxy_url(upstream.proxy);
  if (!url) return std::nullopt;
  return port::Proxy{{url->at.host, url->at.port}, url->authorization};
}

}  // namespace ph::relay
