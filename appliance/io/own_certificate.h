// The certificate with which an appliance or a container serves TLS until its operator brings another one.
#pragma once

#include <string>

#include "base/result.h"

namespace ph::io {

/// All in PEM.
struct OwnCertificate {
  std::string authority, certificate, key;
};

/// Makes an authority and one certificate for `name`, `name`.local and the loopback addresses. The key of the authority
/// is deleted, so a client that trusts it trusts this machine alone. Nobody could renew the certificate, so it lasts as
/// long as the authority. `scratch` is a directory that exists only during the call.
Result<OwnCertificate> make_own_certificate(const std::string& name, const std::string& scratch);

}  // namespace ph::io
