// A second `pki issue` for a name: a repetition finds the first certificate, and a replacement gets a new key.
#pragma once

#include <optional>
#include <string>

#include "io/tls/pki.h"

namespace ph::io {

/// Returns the files of an earlier pki_issue() with this request, unless that certificate has ended or is revoked.
std::optional<PkiIssued> pki_find_issued(const std::string& directory, const PkiRequest& request, WallTime now);
/// Like pki_issue(), but replaces the files of the name. They stay if it fails.
Result<PkiIssued> pki_replace(const std::string& directory, const PkiRequest& request, PkiValidity validity);

}  // namespace ph::io
