// The record and the revocation list of an authority (pki.h).
//
//   DIR/issued/SERIAL.crt   each certificate that the authority has made since it has a record
//   DIR/ca.crl              its revocation list (RFC 5280 5), valid as long as the authority, so that it never expires
//                           before the certificates
#pragma once

#include <string>
#include <vector>

#include "io/tls/pki.h"

namespace ph::io {

namespace pki_errors {
inline constexpr ErrorCode unknown{"pki.unknown"};  // the authority has no such certificate
}  // namespace pki_errors

struct PkiEntry {
  std::string name;    // empty: only the serial number is known
  std::string serial;  // lower-case hexadecimal
  port::CertificateRole role = port::CertificateRole::none;
  std::string until;  // RFC 3339
  bool revoked = false;
};

/// Returns the certificates of the record, those in the files of `pki issue`, and all revoked ones, sorted by name.
Result<std::vector<PkiEntry>> pki_list(const std::string& directory);

/// Exactly one member is set.
struct PkiRevocation {
  std::string name;  // all known certificates with this name
  std::string certificate_file;
  std::string serial;  // hexadecimal, also with colons
};
/// Adds certificates to the list, and returns them. A certificate of another authority is refused.
Result<std::vector<PkiEntry>> pki_revoke(const std::string& directory, const PkiRevocation& which);

std::string pki_list_file(const std::string& directory);

}  // namespace ph::io
