// RequestDesk: the functions of the fleet that the link server calls. The desk outlives each change of the settings;
// daemon/fleet.h fills it. Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "base/rate.h"
#include "codec/link/request.h"

namespace ph::relay {

struct RequestDesk {
  /// Serves a request whose origin is verified, or a request for a certificate, which has its own proof. Calls `done`
  /// once, now or later.
  std::function<void(link::Ask ask, link::OnAnswer done)> serve;
  /// Returns true if the key with this fingerprint is revoked.
  std::function<bool(ByteView key)> revoked = [](ByteView) { return false; };
  /// Returns true if the enrolled key of the gateway with this name is revoked, also behind a relay.
  std::function<bool(const std::string& name)> name_revoked = [](const std::string&) { return false; };
  /// Notes that a peer has proven a certificate of the fleet's issuer.
  std::function<void(const std::string& name, const std::string& key)> seen = [](const auto&, const auto&) {};
  uint64_t revocation_changes = 0;  // or reloads; after each, open links and statements are checked again

  SharedRateBucket strangers;  // requests of connections without a certificate
  uint64_t refused = 0;        // requests without the right, or beyond a limit
};

}  // namespace ph::relay
