// Reads the responses in which Loki and Elasticsearch refuse the times of events. Pure.
//
// Loki stores the other entries of such a request. It checks in two steps:
// 1. The distributor refuses times that are too old or too new by its clock, and names them in whole seconds.
// 2. The ingester refuses times too far behind the newest one of their stream. Its error replaces those of step 1.
//    It reports only the last stream of a request: the refused entries of other streams are lost, with status 204.
#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace ph::post {

struct TimeRefusal {
  bool old = false;
  bool ahead = false;
  bool behind = false;                  // step 2
  std::optional<int64_t> limit_ns;      // the second of the oldest acceptable time
  int64_t refused_before_ns = 0;        // the end of the newest second that is named as old or behind, or the limit
  int64_t refused_from_ns = INT64_MAX;  // the oldest second that is named as ahead
  uint64_t ignored = 0;                 // entries of the stream that step 2 has refused, and seen; 0: unknown
  uint64_t seen = 0;

  bool any() const { return old || ahead || behind; }
};

TimeRefusal read_loki_refusal(ByteView text);
/// Reads the reason for one document. Sets `old` for each refusal of its time.
TimeRefusal read_bulk_refusal(ByteView reason);

}  // namespace ph::post
