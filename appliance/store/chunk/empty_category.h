// Finds and removes the directory of a category whose lines are all deleted. Such a directory has at most the link
// `_current` and its empty chunk. Consumers may write there, so no symbolic link is followed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "port/files.h"

namespace ph::chunk {

/// Returns the time of the directory's last change in nanoseconds, or 0 if it is missing. Returns nullopt if it has a
/// line or a foreign entry, or cannot be read.
std::optional<int64_t> empty_since(port::Files& files, const std::string& root, const std::string& category);

/// Removes the directory if it is empty. Not synced: the recovery completes any part that a power cut brings back.
/// Errors: file.*; file.exists if it is not empty.
Result<> remove_empty(port::Files& files, const std::string& root, const std::string& category);

}  // namespace ph::chunk
