// The text and the files that a rollback or a revert leads to: those of the earlier revision, except for credentials
// that were removed since. host/inventory/docs/README.md has the rules and their reasons.
#pragma once

#include <string>
#include <vector>

#include "host/inventory/file_set.h"
#include "host/revisions/revision_log.h"

namespace ph::host {

struct RollbackTarget {
  std::string text;
  FileSet files;
  std::vector<std::string> kept;  // settings and files that differ from the revision
  FileSet withheld{};             // the revision's content of kept files with credentials
};

/// Returns the target of `config rollback`, which still needs check_with_files().
Result<RollbackTarget> rollback_target(const RevisionLog& log, uint64_t revision, const std::string& directory,
                                       bool restore_credentials);

/// Returns the state before the pending change. `used`: the node may have run with the change.
Result<RollbackTarget> revert_target(const RevisionLog& log, const std::string& directory, bool used);

/// Returns true if an administrator can log in to this appliance, and none could with the configuration.
bool removes_last_key(const std::string& text);

/// Makes the valid SSH keys independent of the configuration, as `reset config` does. Returns their fingerprints.
Result<std::vector<std::string>> keep_admin_keys();
/// Undoes keep_admin_keys(). Requires that all these keys came from the configuration.
Result<> release_admin_keys(const std::vector<std::string>& fingerprints);

/// Returns the text without the items of system.admin_keys that `system remove-key` has barred, because an earlier
/// release would accept them. Adds a line for each to `notes`.
std::string without_removed_admins(const std::string& text, std::string& notes);

}  // namespace ph::host
