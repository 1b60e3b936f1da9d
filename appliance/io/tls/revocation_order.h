// Compares two versions of a file with revocation lists, so that an old copy does not replace a newer one.
#pragma once

#include <string>

namespace ph::io {

/// Returns true if the file `candidate` has a list that lacks a certificate which the file `present` revokes, and is
/// not dated later. A later list may drop expired certificates (RFC 5280 3.3). Returns false if a file is unreadable.
bool forgets_revocations(const std::string& candidate, const std::string& present);

}  // namespace ph::io
