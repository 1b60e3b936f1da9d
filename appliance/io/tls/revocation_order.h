// Finds the files with revocation lists, and compares two versions, so that an old copy does not replace a newer one.
#pragma once

#include <chrono>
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

/// The revocations of one file for one trusted authority.
struct KnownList {
  std::string file;
  bool beside = false;      // it applies wherever the authority is trusted; otherwise, where a setting names it
  std::string issuer, key;  // of the authority, encoded
  std::chrono::sys_seconds dated{};
  std::set<std::string> serials;  // encoded
  bool lost = false;              // the file does not have them any more
};

/// Returns the lists beside the CA files and those in `named_files`, and as lost the revocations only in `before`. If a
/// file is deleted or overwritten by mistake, a reload would admit the revoked certificates otherwise. A revocation
/// ends with a later list of its authority, with the trust in that authority, or with the setting that names its file.
std::vector<KnownList> known_lists(const std::set<std::string>& ca_files, const std::set<std::string>& named_files,
                                   const std::vector<KnownList>& before);

struct ForgottenRevocations {
  std::vector<std::string> serials;
  bool superseded = true;  // each is missing from a later list, which may drop expired certificates (RFC 5280 3.3)
};

/// Returns what the file `present` revokes and the file `candidate` does not; nothing if a file is unreadable. A list
/// that is missing as a whole counts only if its issuer is one of the `trusted` authority_names().
ForgottenRevocations forgotten_revocations(const std::string& candidate, const std::string& present,
                                           const std::set<std::string>& trusted);

}  // namespace ph::io
