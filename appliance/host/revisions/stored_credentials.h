// Removes credentials from stored revisions. After a rollback of the system, the older release selects a revision by
// itself and uses its text as it is, so the text has to be correct beforehand.
#pragma once

#include <string>

#include "host/revisions/revision_log.h"

namespace ph::host {

/// Ends the pending state of a revision, and applies its removals to each one that an older release would select
/// instead of it. A failure of the latter is only logged, because the change itself is complete.
Result<> keep_revision(RevisionLog& log, uint64_t number);

/// Deletes an SSH key from system.admin_keys of all revisions, and of the configuration `file`.
Result<> erase_admin_key(RevisionLog& log, const std::string& file, const std::string& fingerprint);

}  // namespace ph::host
