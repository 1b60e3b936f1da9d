// SASLprep (RFC 4013): the normal form of a name or password, so that text that looks equal is equal. SCRAM compares
// only this form (RFC 5802 5.1). Pure.
//
// libidn does the work. Characters that are not in Unicode 3.2 are refused, as for the RFC's stored strings, so the
// result for a text never changes.
#pragma once

#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::security {

namespace errors {
inline constexpr ErrorCode not_prepared{"security.not_prepared"};
}

/// Returns the text in normal form KC. Other spaces become ' ', soft hyphens and similar characters are removed.
/// Errors: security.not_prepared with the reason: invalid UTF-8, an empty result, a character that is forbidden or
/// unknown, or mixed right-to-left and left-to-right text (RFC 3454 6).
Result<std::string> saslprep(ByteView text);

}  // namespace ph::security
