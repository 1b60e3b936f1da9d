// A small certificate authority, for fleets that have none: `pki init DIR`, `pki issue DIR NAME` and `pki sign DIR`.
//
// Files in DIR, PEM, none ever overwritten: ca.key and ca.crt; NAME.key and NAME.crt for each issued name. Keys have
// mode 0600, certificates 0644. A file is on disk when the call returns, or not there at all.
//
// Certificates: X.509 v3, SHA-256, random serial numbers of 127 bits. The CA may sign leaves only (path
// length 0). NAME is the common name and an alternative name, beside the requested ones. RFC 5280. The subject names
// the role of a leaf: O=posthouse, OU=node or OU=client. A node may serve and connect, and open links; a client may
// only connect, for example to an MQTT listener, and no node accepts a link from it.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "port/network.h"

namespace ph::io {

namespace pki_errors {
inline constexpr ErrorCode bad_name{"pki.bad_name"};        // not a file, host or address name
inline constexpr ErrorCode exists{"pki.exists"};            // never overwritten: remove it first if you mean to
inline constexpr ErrorCode bad_ca{"pki.bad_ca"};            // DIR has no usable CA
inline constexpr ErrorCode bad_request{"pki.bad_request"};  // cannot be read, or is not signed with its own key
inline constexpr ErrorCode failed{"pki.failed"};
}  // namespace pki_errors

inline constexpr auto kCaValidity = std::chrono::days(3650);
inline constexpr auto kLeafValidity = std::chrono::days(825);
/// Certificates begin this long before they are made: clocks of a fleet differ.
inline constexpr auto kClockTolerance = std::chrono::hours(24);

/// P-256, or RSA with 2,048 bits for devices that have no ECDSA.
enum class KeyType : uint8_t { elliptic, rsa };

struct PkiValidity {
  WallTime from;
  WallTime until;
};

struct PkiRequest {
  std::string name;                                          // letters, digits, '.', '-', '_'; at most 64
  std::vector<std::string> dns;                              // further host names; "*.site.example" is allowed
  std::vector<std::string> ip;                               // further addresses, IPv4 or IPv6
  port::CertificateRole role = port::CertificateRole::node;  // none: the subject names no role
  KeyType key_type = KeyType::elliptic;                      // only for pki_issue()
};

struct PkiIssued {
  std::string certificate_file;
  std::string key_file;
};

/// Makes DIR (its parent must exist), a key and a self-signed CA certificate.
Result<PkiIssued> pki_init(const std::string& directory, KeyType key_type = KeyType::elliptic);
Result<PkiIssued> pki_init(const std::string& directory, PkiValidity validity, KeyType key_type = KeyType::elliptic);
/// Makes a key and a certificate signed by DIR's CA. Never valid longer than the CA.
Result<PkiIssued> pki_issue(const std::string& directory, const PkiRequest& request);
Result<PkiIssued> pki_issue(const std::string& directory, const PkiRequest& request, PkiValidity validity);

struct PkiSigned {
  std::string certificates;  // PEM: the new certificate, then the authority's
  PkiRequest names;          // names in the certificate
};

/// Signs a request (PKCS #10, PEM) with the CA of `directory`. The key stays with its owner. The certificate has the
/// names of the request and the given role. The authority records it (pki_revocation.h). If `name` is not empty, a
/// request with another common name is refused.
Result<PkiSigned> pki_sign(const std::string& directory, std::string_view request, port::CertificateRole role,
                           const std::string& name, std::chrono::seconds life = kLeafValidity);

}  // namespace ph::io
