// Reads the files that users write. Symbolic links are followed, because secrets are often mounted behind some, and the
// path "-" is standard input.
#pragma once

#include <string>

#include "base/result.h"

namespace ph::io {

/// Maximum size of a file with users, rules, keys or certificates.
inline constexpr size_t kUserFileMax = 64UL << 20;

/// Returns the unchanged bytes. Errors: file.*, also if there are more than `bytes_max`. Their text has the path.
Result<std::string> read_bytes(const std::string& path, size_t bytes_max = kUserFileMax);
/// Returns the text in UTF-8 (base/saved_text.h).
Result<std::string> read_text(const std::string& path, size_t bytes_max = kUserFileMax);
/// Like read_text(), for a file with which a node runs: see decode_installed_text().
Result<std::string> read_installed_text(const std::string& path, size_t bytes_max = kUserFileMax);
/// Returns the content of a file with one secret, without the newline at its end.
Result<std::string> read_secret(const std::string& path);

}  // namespace ph::io
