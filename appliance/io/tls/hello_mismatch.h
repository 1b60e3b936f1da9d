// Explains why a server cannot answer a ClientHello (RFC 5246 7.4.1.2). mbedTLS reports only that it has found no
// cipher suite, and a small device shows no error at all, so the node's log must name the remedy. Private to this room.
#pragma once

#include <span>
#include <string>

#include "base/bytes.h"

namespace ph::io {

struct ServerOffer {
  enum class Key : uint8_t { none, elliptic, rsa };
  std::span<const int> suites;
  Key key = Key::none;  // of its certificate
  bool tls13_only = false;
};

/// Returns the reason for the log; empty if versions and cipher suites fit, or if `hello` is malformed.
std::string hello_mismatch(ByteView hello, const ServerOffer& server);

}  // namespace ph::io
