// The logins of the devices that a fleet manages, expressed as users and bans (core/fleet/docs/devices.md). Pure.
//
// Each such device is a user. The user of a device with a certificate has a hash that no password matches, and the
// token of the certificate as its salt.
#pragma once

#include <optional>
#include <string>

#include "core/security/policy.h"

namespace ph::security {

/// Returns the common name of a device's certificate. It contains a tab, which no release accepts in a user name. So a
/// node that does not know the token refuses the certificate, although it trusts the authority.
std::string device_common_name(ByteView device, ByteView token);
/// Returns the device of such a common name, and any other name unchanged.
ByteView name_in_certificate(ByteView common_name);

/// Returns a user that only the certificate with this token can log in as; nobody, if the token is empty.
User certificate_user(ByteView token);
/// Returns the user name whose ban refuses each login of `device` but that with its present credential.
std::string earlier_logins_of(ByteView device);

struct DeviceLogin {
  enum class By : uint8_t { password, certificate, other };  // `password`: of a user outside the realms

  By by = By::other;
  ByteView certificate;  // the name in it; empty: the client has none
  ByteView username;     // verified
};
/// Returns true if the certificate is for another gateway, or if the fleet has replaced or revoked the credential.
bool is_ended_login(const Policy& policy, const DeviceLogin& login, WallTime now);

}  // namespace ph::security
