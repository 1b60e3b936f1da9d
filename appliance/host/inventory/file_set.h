// FileSet: new contents for files in the directory of the configuration. Root writes them for an administrator, so a
// set reaches no other directory, and none of the program's own files in this one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "core/settings/parse.h"

namespace ph::host {

/// By ConfigFile::name. nullopt removes the file.
using FileSet = std::map<std::string, std::optional<std::string>>;

/// Limits of kConfigDirectory without its revisions. A change that adds to a full directory is refused.
inline constexpr size_t kStoredFilesMax = 256, kStoredBytesMax = 16UL << 20;

/// An archive with only this file changes nothing. Any other one without files is refused, as a failed pipe makes it.
inline constexpr std::string_view kNoChangeFile = ".unchanged";

struct Bundle {
  std::optional<std::string> configuration;
  FileSet files;
};

/// Reads the input of `config apply`: a configuration, or a tar archive with files that a configuration names. That is
/// the one *.toml of the archive, or else `present`. Errors: config.bad_file, file.bad_text, tar.malformed.
Result<Bundle> read_bundle(std::string bytes, std::string_view present, const std::string& directory);

/// Returns true if a set may have this name.
bool is_travelling_name(std::string_view name);
/// Returns the sizes of the files with such names; at most kStoredFilesMax + 1 of them.
std::map<std::string, uint64_t> stored_files(const std::string& directory);

/// Checks the configuration as if `files` were written. Removes the files from the
/// set that change nothing, and, with a warning, each revocation list that is older than the present one.
settings::Outcome check_with_files(const std::string& text, const std::string& hostname, const std::string& directory,
                                   FileSet& files);

/// Replaces each file atomically and durably. Only the owner and the group of the directory can read a new file.
Result<> write_file_set(const std::string& directory, const FileSet& files);

}  // namespace ph::host
