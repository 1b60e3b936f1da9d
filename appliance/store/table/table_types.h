// Types, errors, limits and counters of the regular tables (table_store.h).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/metrics.h"
#include "port/table_engine.h"

namespace ph::table {

namespace errors {
inline constexpr ErrorCode conflict{"table.conflict"};        // not committed: a condition did not hold
inline constexpr ErrorCode no_quorum{"table.no_quorum"};      // the outcome is unknown; a commit may still follow
inline constexpr ErrorCode not_visible{"table.not_visible"};  // committed, but not yet in the copy of this node
inline constexpr ErrorCode too_large{"table.too_large"};      // not committed: a limit below
inline constexpr ErrorCode busy{"table.busy"};                // not committed: kWritesMax
}  // namespace errors

// Limits of one transaction in a cluster. They fit the defaults of etcd: 128 operations and 1.5 MiB.
inline constexpr size_t kChangesMax = 120;  // also of conditions
inline constexpr size_t kTransactionBytesMax = 1024UL * 1024;
inline constexpr size_t kTableBytesMax = 256UL * 1024 * 1024;  // of all rows; above it a cluster refuses puts
inline constexpr size_t kWritesMax = 1024;                     // unfinished writes of one node
inline constexpr Duration kWriteTimeout = 1800ms;              // leaves time for a response within 2 s
inline constexpr Duration kCurrentFor = 5s;                    // validity of a confirmation by a quorum

/// Rows with this prefix are records of the operator: backups contain them, and a node keeps them when it leaves.
inline constexpr ByteView kRecordPrefix = "x/";

using Row = port::TableRow;
using Rows = std::map<std::string, Row, std::less<>>;
using Transaction = port::TableTransaction;
using Keys = std::vector<std::string>;
using Done = std::move_only_function<void(Result<>)>;
/// Returns a transaction for the present state of the copy, or the reason to refuse the change. It must not write.
using Plan = std::move_only_function<Result<Transaction>()>;

/// The first step with an engine. Afterwards the rows of the engine replace those of the copy.
enum class Attach : uint8_t {
  adopt,    // waits until the engine has tables
  upload,   // adds the rows whose keys the engine lacks, and a history if it has none; if shared(), the same as `adopt`
  recover,  // begins a new history, so all nodes read all rows again; fills an engine without tables from the copy
};

struct Counters {
  uint64_t rows = 0;
  uint64_t bytes = 0;
  uint64_t revision = 0;
  uint64_t current = 0;
  uint64_t committed = 0;
  uint64_t conflicts = 0;
  uint64_t no_quorum = 0;
  uint64_t refused = 0;
  uint64_t retries = 0;
  uint64_t snapshots = 0;
  uint64_t watches_ended = 0;
  uint64_t watches_silent = 0;
  uint64_t store_failures = 0;

  using Self = Counters;
  static constexpr MetricFamily kWrites{"table_writes_total", "Writes to the cluster metadata.", "result"};
  static constexpr MetricFamily kWatches{"table_watch_failures_total", "Watches that had to be replaced.", "reason"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(rows, {"table_rows", "Rows in the copy of the cluster metadata."}),
      PH_METRIC(bytes, {"table_bytes", "Size of the keys and values in the copy."}),
      PH_METRIC(revision, {"table_revision", "Revision of the copy."}),
      PH_METRIC(current, {"table_current", "1 if a quorum has confirmed the copy within 5 s."}),
      PH_METRIC(committed, kWrites, "committed"),
      PH_METRIC(conflicts, kWrites, "conflict"),
      PH_METRIC(no_quorum, kWrites, "no_quorum"),
      PH_METRIC(refused, kWrites, "refused"),
      PH_METRIC(retries, {"table_write_retries_total", "Transactions sent again with the same request id."}),
      PH_METRIC(snapshots, {"table_snapshots_total", "Times that a snapshot replaced the copy."}),
      PH_METRIC(watches_ended, kWatches, "ended"),
      PH_METRIC(watches_silent, kWatches, "silent"),
      PH_METRIC(store_failures, {"table_store_failures_total", "Failed writes of the copy to the disk."})};
};
static_assert(all_declared<Counters>());

inline size_t bytes_of(const std::vector<port::TableChange>& changes) {
  size_t sum = 0;
  for (const auto& change : changes) sum += change.key.size() + (change.value ? change.value->size() : 0);
  return sum;
}

}  // namespace ph::table
