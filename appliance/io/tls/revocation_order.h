// Finds the files with revocation lists, and compares two versions, so that an old copy does not replace a newer one.
#pragma once

#include <set>
#include <string>
#include <vector>

namespace ph::io {

/// Returns the encoded subjects of the certificates in a file that may sign others; none if it is unreadable.
std::set<std::string> authority_names(const std::string& file);

/// Returns the paths of the lists that apply to a CA file without a setting: ca.crl in its directory, as `pki revoke`
/// names it, and its own name with .crl. The files need not exist.
std::vector<std::string> lists_beside(const std::string& ca_file);
/// Returns why an existing file cannot be read as revocation lists; empty if it can, or is missing.
std::string list_fault(const std::string& file);

struct ForgottenRevocations {
  std::vector<std::string> serials;
  bool superseded = true;  // each is missing from a later list, which may drop expired certificates (RFC 5280 3.3)
};

/// Returns what the file `present` revokes and the file `candidate` does not; nothing if a file is unreadable. A list
/// that is missing as a whole counts only if its issuer is one of the `trusted` authority_names().
ForgottenRevocations forgotten_revocations(const std::string& candidate, const std::string& present,
                                           const std::set<std::string>& trusted);

}  // namespace ph::io
