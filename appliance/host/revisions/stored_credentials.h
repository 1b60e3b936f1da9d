// Keeps the access rules of stored revisions current. After a rollback of the system, the older release selects a
// revision by itself and uses its text as it is, so the text has to be correct beforehand.
#pragma once

#include <string>

#include "host/revisions/revision_log.h"

namespace ph::host {

/// Gives the confirmed access rules and removals of credentials to the revision that the previous release would select
/// instead of the confirmed one. A failure is only logged; `image rollback` then refuses.
void correct_fallback_revision(RevisionLog& log);

/// Ends the pending state of a revision, and calls the function above.
Result<> keep_revision(RevisionLog& log, uint64_t number);

/// Deletes an SSH key from system.admin_keys of all revisions, and of the configuration `file`.
Result<> erase_admin_key(RevisionLog& log, const std::string& file, const std::string& fingerprint);

}  // namespace ph::host
