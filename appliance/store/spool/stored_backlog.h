// Reads the waiting records of a segment log from its files and its store entries, and changes nothing. Any thread,
// also while a node owns the log: the result then lacks the latest records, and may have some that were just delivered.
#pragma once

#include <functional>
#include <vector>

#include "store/spool/handover.h"
#include "store/spool/spool_check.h"

namespace ph::spool {

/// The records [reader.settled, last) wait for a target.
struct StoredBacklog {
  LogReader reader;
  uint64_t last = 0;
};

/// Returns the backlogs that are not empty. Requires `place.store`. Errors: file.*, store.*, spool.*.
Result<std::vector<StoredBacklog>> stored_backlogs(const SpoolPlace& place);

}  // namespace ph::spool
