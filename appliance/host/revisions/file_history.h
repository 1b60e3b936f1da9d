// The files that each revision has changed, and their way back (host/inventory/docs/README.md).
//
// A revision records changes, not the whole directory, because `pki install` and other programs replace files between
// revisions. A rollback leaves such a file as it is.
//
//   <number>.files   {"schema": 1, "files": [{"name", "before", "after"}, ...]}; contents in base64, null: no file
#pragma once

#include <string>

#include "host/inventory/file_set.h"
#include "host/revisions/revision_log.h"

namespace ph::host {

/// Stores durably that the revision will write the files.
Result<> record_files(const RevisionLog& log, uint64_t revision, const std::string& directory, const FileSet& files);

/// Stores durably that the revision has changed the files from `before` to their present content.
Result<> record_written_files(const RevisionLog& log, uint64_t revision, const std::string& directory,
                              const FileSet& before);

/// Returns the files that undo a pending revision, also if it has written only some of its own.
Result<FileSet> files_before(const RevisionLog& log, uint64_t revision, const std::string& directory);

/// Returns the files that lead from the current revision to another one.
Result<FileSet> files_at(const RevisionLog& log, uint64_t revision, const std::string& directory);

}  // namespace ph::host
