// Key and certificates of this node, the files of [tls]: a request for a certificate, its installation, its content.
//
// The private key is made here and never leaves the machine. Key, certificate and authorities change together: the
// names of the three files become symbolic links through one link, `.current`, to a directory that holds one version of
// all of them. The replacement of that link is the change, so that a power cut leaves the old files or the new ones:
//   node.key -> .current/node.key      .current -> .files-3f2a9c01
// Plain files, for example from an administrator or the first boot, are replaced by such links at the next
// installation.
//
// A renewed key waits as KEY.next until its certificate is installed; the node uses the old pair until then.
#pragma once

#include <boost/json/object.hpp>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "io/tls/pki.h"

namespace ph::io {

namespace pki_errors {
inline constexpr ErrorCode has_key{"pki.has_key"};      // key and certificate exist; a renewal must be asked for
inline constexpr ErrorCode wrong_key{"pki.wrong_key"};  // no certificate belongs to a key of this node
inline constexpr ErrorCode untrusted{"pki.untrusted"};  // chain, period of validity, name or role do not fit
inline constexpr ErrorCode other_authority{"pki.other_authority"};  // an authority would be trusted no longer
}  // namespace pki_errors

inline constexpr size_t kPkiInstallMax = 64 * 1024;

/// The files of [tls], in one directory, and the node's name, which the certificate must have.
struct PkiPlace {
  std::string ca, certificate, key;
  std::string node;
};

struct PkiCertificate {
  std::string name;
  std::vector<std::string> names;  // DNS names and addresses
  port::CertificateRole role = port::CertificateRole::none;
  std::string issuer;
  std::string from, until;  // RFC 3339
  std::string fingerprint;  // SHA-256 of the DER form, in hex
};

struct PkiRequested {
  std::string request;  // PEM
  std::string key_file;
  bool created = false;  // false: the key existed and waits for its certificate
};

/// Returns a request for a certificate with the names. Makes the key, and its directory, if there is none; a key
/// without a certificate is used again. If the node has both, `renew` makes a new key beside the old one. A key that
/// exists is never overwritten. Without `key_type`, a renewed key has the type of the old one, and a first one is EC.
Result<PkiRequested> pki_request(const PkiPlace& place, const std::vector<std::string>& dns,
                                 const std::vector<std::string>& ip, bool renew, std::optional<KeyType> key_type = {});

/// Returns true if a peer with these authorities, in PEM, accepts the new certificate.
using PkiAccepts = std::function<bool(const std::string& authorities)>;

/// Installs the certificate of this node from `pem`, which may also hold intermediate certificates and authorities; at
/// most kPkiInstallMax bytes. Without an authority in `pem` the present ones stay. The certificate must belong to a key
/// of this node, be valid now, have the node's name and role, and lead to an authority. Authorities that are missing in
/// `pem` are removed only with `replace_authorities`. `last_check` may be null; if it fails, nothing changes.
Result<PkiCertificate> pki_install(const PkiPlace& place, std::string_view pem, bool replace_authorities,
                                   const std::function<Result<>(const PkiAccepts&)>& last_check = nullptr);

/// Returns the first certificate of a PEM text.
Result<PkiCertificate> pki_read(std::string_view pem);
/// Whether a renewed key waits for its certificate.
bool pki_renewal_waits(const PkiPlace& place);

std::string to_text(const PkiCertificate& certificate);
boost::json::object to_document(const PkiCertificate& certificate);

}  // namespace ph::io
