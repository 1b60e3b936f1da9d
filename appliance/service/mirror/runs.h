// Runs: the times at which a mirrored log was opened, each with the end of the log then. A disk that was restored from
// a snapshot has the same log with fewer records, and then other records at the same positions. The runs show whether a
// copy has records that this disk has lost.
#pragma once

#include "base/result.h"
#include "port/keyed_store.h"
#include "service/mirror/records.h"

namespace ph::mirror {

struct Runs {
  static constexpr size_t kKept = 32;  // a copy of an older run counts as lost, which costs only duplicates

  struct Run {
    uint64_t number = 0;  // random
    uint64_t begins = 0;
    PH_FIELDS(number, begins)
  };
  uint32_t format = kFormat;
  uint64_t epoch = 0;  // of the log
  std::vector<Run> list;
  PH_FIELDS(format, epoch, list)

  /// Returns no runs if the record is missing or damaged. Errors: of the store.
  static Result<Runs> load(port::KeyedStore& store, const std::string& log);
  /// Adds a run, and returns the entry for the store.
  port::WriteBatch begin(const std::string& log, uint64_t log_epoch, Run run);
  /// Returns true if the log has had all records of the copy. The last run has sent the records below `sent`.
  bool include(const Tip& tip, uint64_t sent) const;
};

}  // namespace ph::mirror
