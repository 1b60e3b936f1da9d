// Replaces small files so that after a crash or a power cut each holds either its old or its new bytes.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::host {

/// Owner and mode of a file.
struct FileRights {
  mode_t mode = 0600;
  uid_t user = 0;
  gid_t group = 0;
};

/// Returns the rights of the file at `path`; if it does not exist, mode 0640 with owner and group of its directory.
FileRights rights_of(const std::string& path);

/// Returns the file's bytes. Errors: file.not_found, file.failed; also if the file is longer than `bytes_max`.
Result<std::string> read_file(const std::string& path, size_t bytes_max);

/// Like read_file(), but returns nullopt for a missing file.
Result<std::optional<std::string>> read_if_present(const std::string& path, size_t bytes_max);

/// Makes the missing directories of an absolute path durably. Each gets the rights of the one above it, which decides
/// the group that reads the files.
Result<> make_directories(const std::string& path);

/// Writes the bytes to a new file, syncs it, renames it to `path` and syncs the directory. If `path` is a symbolic
/// link, the file that it leads to is replaced.
Result<> replace_file(const std::string& path, std::string_view bytes, const FileRights& rights);

/// Makes created, renamed and removed entries of the directory durable.
Result<> sync_directory(const std::string& path);

/// Removes the file durably. A missing file is no error.
Result<> remove_file(const std::string& path);

}  // namespace ph::host
