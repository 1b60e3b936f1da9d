// The options of the broker, as the settings define them.
#pragma once

#include <functional>
#include <memory>

#include "core/settings/settings.h"
#include "service/broker/options.h"

namespace ph::node {

/// Credentials of the broker's connections; null: without TLS.
struct BrokerTls {
  std::function<std::shared_ptr<port::TlsContext>(const settings::Listener&)> listener;
  std::shared_ptr<port::TlsContext> authentication_server;
  std::shared_ptr<port::TlsContext> authorization_server;
  std::shared_ptr<port::TlsContext> cluster;
  std::shared_ptr<port::TlsContext> etcd;  // for cluster.store.endpoints
};

/// Returns the options that follow from the settings alone.
Result<broker::BrokerOptions> broker_options(const settings::Settings& settings, const BrokerTls& tls);

}  // namespace ph::node
