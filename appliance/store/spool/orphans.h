// Finds events in spools that no target reads: the log of a route that is no longer configured, and the unsent events
// of a target that was removed from a route. These events were acknowledged, so the operator must be informed. Runs at
// start, before the logs are used.
//
// Store entry: s/<route>/t/<target>/left, u64 key: the durable end when the target was first missing. Later events were
// never for that target. The entry is removed when the route has the target again.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/result.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph::spool {

struct Orphan {
  std::string route;
  std::string target;    // empty: nothing reads the route's folder at all
  uint64_t records = 0;  // 0 if the store has no entry of the log
  uint64_t bytes = 0;    // of segments that hold them
  std::string fault;     // reason why the number is unknown
  uint64_t first = 0;    // sequences [first, last) of the records
  uint64_t last = 0;
};

/// `directory`: <data_dir>/spool. `targets`: of each configured route that has a log. May sync. Errors: of the store,
/// of listing `directory`; a problem of one directory is in the `fault` of its orphan.
Result<std::vector<Orphan>> find_orphans(port::Files& files, port::KeyedStore& store, const std::string& directory,
                                         const std::map<std::string, std::vector<std::string>>& targets);

/// Returns only the orphans of the targets that one route has lost. Call it before the other targets of the route
/// release the records (LogRetention::keep()).
Result<std::vector<Orphan>> find_lost_targets(port::Files& files, port::KeyedStore& store, const std::string& directory,
                                              const std::string& route, const std::vector<std::string>& targets);

}  // namespace ph::spool
