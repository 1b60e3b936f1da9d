// The proxy of an upstream, for the connections of the node and of `config check`.
#pragma once

#include <algorithm>
#include <optional>
#include <string>

#include "core/settings/address.h"
#include "core/settings/proxy.h"
#include "core/settings/server_url.h"
#include "core/settings/upstream.h"
#include "port/network.h"

namespace ph::relay {

/// Requires checked settings. Returns nullopt if the upstream has no proxy.
inline std::optional<port::Proxy> proxy_of(const settings::Upstream& upstream) {
  const auto url = settings::parse_proxy_url(upstream.proxy);
  if (!url) return std::nullopt;
  return port::Proxy{{url->at.host, url->at.port}, url->authorization};
}

/// Returns the advice for a failure of an upstream. `variables`: the note about proxy variables of the environment.
inline std::string proxy_advice(const settings::Upstream& upstream, const std::string& variables) {
  const auto is_local = [](const settings::Address& address) {
    const auto url = settings::parse_server_url(address.address);
    const auto at = settings::parse_host_port(url ? url->address : address.address, false);
    return at && at->is_loopback();
  };
  if (variables.empty() || (upstream.proxy.empty() && std::ranges::all_of(upstream.addresses, is_local))) return {};
  if (upstream.protocol == settings::Protocol::kafka) return variables + ", and Kafka cannot use a proxy";
  return variables + ", and uses only upstream.proxy";
}

}  // namespace ph::relay
