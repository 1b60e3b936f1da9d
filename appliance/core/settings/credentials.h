// Keeps a rollback from admitting a user, a key or a certificate that was removed after the earlier revision. Pure.
//
// The functions return a text unchanged if it needs no correction. A corrected text may lose its comments.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace ph::settings {

struct CorrectedText {
  std::string text;
  std::vector<std::string> kept;  // the settings that do not return, for the operator; without secrets
};

/// Tells by the paths of two revocation lists whether the present one revokes more. The earlier path may be empty.
using RevokesMore = std::function<bool(const std::string& earlier, const std::string& present)>;

/// Returns `earlier` with the revocation lists that `present` has for the same authorities. By default, each of those
/// counts as the later one.
CorrectedText keep_revocations(std::string_view earlier, std::string_view present, const RevokesMore& more = {});

/// Like keep_revocations(). In addition, a credential is valid in the result only if it is valid in `present`.
CorrectedText keep_removals(std::string_view earlier, std::string_view present);

/// Tells by the paths of two CA files whether the earlier one has an authority that the present one lacks.
using AuthorityRemoved = std::function<bool(const std::string& earlier, const std::string& present)>;

/// Returns `earlier` with the present CA wherever the earlier one would admit the clients of a removed authority. The
/// revocation list and the certificate of [tls] belong to that CA and stay with it. `paths` gets all files that stay.
CorrectedText keep_authorities(std::string_view earlier, std::string_view present, const AuthorityRemoved& removed,
                               std::vector<std::string>& paths);

/// Returns the text without the chosen items of system.admin_keys.
std::string without_admin_keys(std::string_view text, const std::function<bool(std::string_view key)>& chosen);

}  // namespace ph::settings
