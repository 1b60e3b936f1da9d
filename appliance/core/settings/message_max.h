// The maximum size of one event at an upstream, whose default depends on the protocol.
#pragma once

#include <optional>

#include "core/settings/upstream.h"

namespace ph::settings {

/// Returns nullopt if there is no limit.
inline std::optional<Bytes> message_max_of(const Upstream& upstream) {
  if (upstream.message_max) return upstream.message_max;
  switch (upstream.protocol) {
    case Protocol::http:  // these servers refuse a request that is too large
    case Protocol::lsd:
    case Protocol::s3:
      return std::nullopt;
    case Protocol::syslog:
      return Bytes{8000};  // just below the default limit of rsyslog
    default:
      return Bytes{1'000'000};  // just below the default limit of Kafka
  }
}

}  // namespace ph::settings
