// Reads certificates, keys and revocation lists, in PEM or DER. A refusal names the limit of mbedTLS if one is the
// cause. Private to this room. Errors: tls.bad_file, with the path.
#pragma once

#include <string>

#include "base/result.h"
#include "io/tls/mbed.h"

namespace ph::io {

/// Appends all certificates of the file. `some`: certificates that cannot be read are skipped, if there is another one.
Result<> read_certificates(const std::string& path, mbed::Certificates& into, bool some = false);
Result<> read_key(const std::string& path, mbed::Key& into, mbed::Generator& generator);
/// Appends all lists of the file.
Result<> read_revocation_lists(const std::string& path, mbed::RevocationLists& into);

}  // namespace ph::io
