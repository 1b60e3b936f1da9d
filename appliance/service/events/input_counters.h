// The numbers of one [[input]], since the start of the node. Each line that an input has received is in one state:
//   received = stored + repeated + refused + dropped_full + dropped_kernel + waiting
#pragma once

#include <cstdint>

#include "base/metrics.h"

namespace ph::relay {

struct InputCounters {
  uint64_t received = 0;
  uint64_t stored = 0;
  uint64_t repeated = 0;
  uint64_t refused = 0;
  uint64_t dropped_full = 0;
  uint64_t dropped_kernel = 0;
  uint64_t dead_lettered = 0;  // part of refused
  uint64_t stored_bytes = 0;
  uint64_t unparsed = 0;
  uint64_t split = 0;
  uint64_t cut = 0;
  uint64_t other_category = 0;
  uint64_t refused_senders = 0;
  uint64_t bad_requests = 0;
  uint64_t busy_requests = 0;
  uint64_t keys_forgotten = 0;
  // now
  uint64_t waiting = 0;
  uint64_t waiting_bytes = 0;
  uint64_t connections = 0;

  using Self = InputCounters;
  static constexpr MetricFamily kLines{"input_lines_total", "Lines of an input by their result.", "result"};
  static constexpr MetricFamily kRequests{"input_refused_requests_total", "Requests that stored nothing.", "reason"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(received, {"input_received_lines_total", "Lines that have reached an input."}),
      PH_METRIC(stored, kLines, "stored"),
      PH_METRIC(repeated, kLines, "repeated"),
      PH_METRIC(refused, kLines, "refused"),
      PH_METRIC(dropped_full, kLines, "dropped_full"),
      PH_METRIC(dropped_kernel, kLines, "dropped_kernel"),
      PH_METRIC(dead_lettered, {"input_dead_lettered_total", "Refused records that are kept as dead letters."}),
      PH_METRIC(stored_bytes, {"input_stored_bytes_total", "Bytes of the stored lines."}),
      PH_METRIC(unparsed, {"input_unparsed_total", "Syslog messages without a valid priority. They are stored."}),
      PH_METRIC(split, {"input_split_total", "Further pieces of syslog messages that are longer than line_max."}),
      PH_METRIC(cut, {"input_cut_total",
                      "Syslog messages that ended before their announced length, or were cut because they stalled."}),
      PH_METRIC(other_category,
                {"input_other_category_total", "Lines that got the input's name as category, because of a limit."}),
      PH_METRIC(refused_senders, {"input_refused_senders_total",
                                  "Connections, datagrams and requests refused for their address or token."}),
      PH_METRIC(bad_requests, kRequests, "bad"),
      PH_METRIC(busy_requests, kRequests, "busy"),
      PH_METRIC(keys_forgotten,
                {"input_keys_forgotten_total", "Idempotency keys forgotten before the end of idempotency_ttl."}),
      PH_METRIC(waiting, {"input_waiting_lines", "Received lines that are not on disk yet."}),
      PH_METRIC(waiting_bytes, {"input_waiting_bytes", "Bytes of these lines."}),
      PH_METRIC(connections, {"input_connections", "Open connections of senders."}),
  };
};
static_assert(all_declared<InputCounters>());

}  // namespace ph::relay
