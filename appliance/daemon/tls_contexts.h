// The TLS contexts of a process, one for each use.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "core/settings/settings.h"
#include "io/tls/revocation_order.h"
#include "io/tls/tls.h"

namespace ph {

/// Connections that share a TLS context.
struct TlsUse {
  enum class By : uint8_t {
    links,
    listeners,
    authentication_server,
    authorization_server,
    api,
    upstream,
    etcd,
    key_set,
    input,
    receiver,   // of links, with the issuers of a fleet
    enrolment,  // of a gateway, without its certificate
    time        // of a gateway or relay that asks for the signed time
  };
  By by = By::links;
  std::string name{};  // of the upstream, listener or input

  static TlsUse of(const settings::Listener& from) { return {By::listeners, from.name}; }
  auto operator<=>(const TlsUse&) const = default;
};
using TlsContexts = std::map<TlsUse, std::shared_ptr<port::TlsContext>>;
/// Reads the certificates and keys that the settings name. The revocations of `in_use` stay in force.
/// Errors: tls.*, security.*, file.*
Result<TlsContexts> read_tls(const settings::Settings& from, const std::shared_ptr<io::FleetTrust>& fleet = nullptr,
                             const TlsContexts& in_use = {});
/// Returns the revocation lists that the contexts share; never null.
std::shared_ptr<const std::vector<io::KnownList>> known_lists_of(const TlsContexts& contexts);

}  // namespace ph
