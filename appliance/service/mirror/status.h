// The state of mirrored spools on one node, for operators.
#pragma once

#include <string>
#include <vector>

#include "base/metrics.h"

namespace ph::mirror {

struct Counters {
  uint64_t spool_copies_missing = 0;
  uint64_t spool_copy_sent_bytes = 0;
  uint64_t spool_copies_held = 0;
  uint64_t spool_copy_held_bytes = 0;
  uint64_t spool_copy_events_taken = 0;
  uint64_t spool_copy_events_damaged = 0;

  using Self = Counters;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(spool_copies_missing, {"cluster_spool_copies_missing", "Spools of this node that lack their copy."}),
      PH_METRIC(spool_copy_sent_bytes, {"cluster_spool_copy_sent_bytes_total", "Bytes that holders have stored."}),
      PH_METRIC(spool_copies_held, {"cluster_spool_copies_held", "Spools of other nodes on this node."}),
      PH_METRIC(spool_copy_held_bytes, {"cluster_spool_copy_held_bytes", "Size of their segment files."}),
      PH_METRIC(spool_copy_events_taken, {"cluster_spool_copy_events_taken_total",
                                          "Events of failed nodes that this node has taken over, for each target."}),
      PH_METRIC(spool_copy_events_damaged,
                {"cluster_spool_copy_events_damaged_total", "Events in damaged records of a copy at its takeover."}),
  };
};
static_assert(all_declared<Counters>());

struct Trouble {
  std::string about;
  std::string text;
};

struct Status {
  Counters counters;
  std::vector<Trouble> missing;   // spools of this node with one copy
  std::vector<Trouble> stranded;  // copies of failed nodes that this node cannot take over
};

}  // namespace ph::mirror
