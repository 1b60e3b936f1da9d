// The sessions in which commands wait for gateways (core/link/docs/commands.md). No MQTT client can have their ids.
#pragma once

#include <cstdint>

#include "base/bytes.h"
#include "base/hash.h"

namespace ph::session {

/// The name in the gateway's certificate follows.
inline constexpr ByteView kGatewayPrefix = "$link/";

inline bool is_gateway_session(ByteView key) {
  return key.starts_with(kGatewayPrefix) && !key.contains('\0');
}

/// Returns true if the session would return an event to its gateway. `gateway`: Origin::gateway of the message.
inline bool is_echo(uint64_t gateway, ByteView key) {
  return gateway != 0 && is_gateway_session(key) && fnv1a(key.substr(kGatewayPrefix.size())) == gateway;
}

}  // namespace ph::session
