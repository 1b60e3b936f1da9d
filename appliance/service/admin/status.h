// Status: the state of a node as plain values, for `posthouse status`, `--json` and the HTTP API. node/status.cc
// fills it from the services. Other programs read the fields of the JSON document, so their names stay stable.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/drop_ledger.h"
#include "base/histogram.h"
#include "base/metric_values.h"
#include "base/result.h"
#include "port/event_source.h"
#include "service/admin/alarms.h"
#include "service/admin/cluster_view.h"

namespace ph::admin {

/// Label names with their values.
using Labels = std::vector<std::pair<std::string_view, std::string>>;

/// A metric as read from its component.
struct Number {
  std::string_view key;  // field of the status document; empty: it is not there
  MetricFamily family;
  Labels labels;
  uint64_t value = 0;
};
using Numbers = std::vector<Number>;  // in the order shown

inline void append(Numbers& to, const std::vector<MetricValue>& from, const Labels& labels = {}) {
  for (const MetricValue& metric : from) {
    to.push_back({metric.key, metric.family, labels, metric.value});
    if (!metric.family.label.empty()) to.back().labels.emplace_back(metric.family.label, metric.label_value);
  }
}
/// Appends all numbers of a struct. `labels` distinguish it from others of its type.
template <class Struct>
void append(Numbers& to, const Struct& from, const Labels& labels = {}) {
  append(to, values_of(from), labels);
}

/// Durations as read from a component. They are only metrics.
struct HistogramRow {
  MetricFamily family;
  Labels labels;
  DurationHistogram values;
};

struct RouteRow {
  std::string route;
  std::string target;
  port::TargetCounters counters;
  std::optional<double> drain_seconds;  // until nothing waits, at the present pace; nullopt: unknown, or it grows
  uint64_t retried = 0;   // events of dead letters that were sent again; the counters have them as new events, too
  uint64_t looped = 0;    // delivered events that were not sent because they came from the target; since the start
  uint64_t replayed = 0;  // events of chunks that were sent again; part of the counters
};

/// Returns the age of the oldest event that is not delivered; 0 if there is none.
double lag_seconds(const RouteRow& row, WallTime now);

struct ReceiverRow {
  std::string address;
  std::string node;   // name of the latest node that answered there
  std::string state;  // idle | connecting | unreachable | resuming | ready
  std::string last_error;
  std::string pause_reason;  // why it accepts no events of some streams; empty: it accepts all
  Numbers numbers;
  std::string site = {};  // of `node`
};

/// "paused: quota exceeded at dc1"
std::string pause_text(std::string_view reason, std::string_view node);

struct OwnerRow {  // strict: a receiver that the sender waits for, because it alone may publish some events
  std::string address;
  bool configured = true;
  uint64_t batches = 0;
  std::vector<uint64_t> streams;  // the first few of them
};

struct UpstreamRow {
  std::string name;
  Numbers numbers;
  std::vector<ReceiverRow> receivers;
  std::optional<uint64_t> wanted_filters = 0;  // nullopt: interest in everything
  std::vector<OwnerRow> waits_for;             // strict
};

struct InputRow {
  std::string name;
  std::string protocol;
  std::string address;
  Numbers numbers;
};

struct SpoolRow {
  std::string route;
  Numbers numbers;
};

struct FileRow {  // a source file that stays although it is delivered, and why
  std::string path;
  std::string reason;
};

struct ConsumerRow {
  std::string category;
  std::string name;
  std::string position;
  std::optional<WallTime> confirmed_at;
  uint64_t lag_bytes = 0;
  double lag_seconds = 0;
  uint64_t missed_bytes = 0;
};

/// The files of received events, and their readers.
struct FilesRow {
  Numbers numbers;
  std::vector<ConsumerRow> consumers;
};

struct DeadLetterRow {
  std::string route;
  uint64_t waiting_events = 0;  // neither sent again nor dropped
  Numbers numbers;
  uint64_t letters = 0;  // that wait
};

struct GapRow {  // a range that a sender will never send
  std::string sender;
  uint64_t stream = 0;
  uint64_t first = 0;  // positions [first, last)
  uint64_t last = 0;
  uint64_t events = 0;
  std::string reason;
  WallTime at{};
};

struct LossRow {  // incidents.h
  std::string code;
  std::string about;
  std::string text;
  std::string unit;
  uint64_t amount = 0;
  bool resolved = false;
};

/// Attempts to apply a changed configuration since the start.
struct Reloads {
  uint64_t reloads = 0;
  std::string error;  // of the latest one; empty: it succeeded
};

/// The node's copy of the regular tables of its cluster.
struct TablesRow {
  std::string source;  // empty: the copy is not current
  uint64_t digest = 0;
  Numbers numbers;
};

struct AgentRow {
  Numbers numbers;
  // The files that it does not delete, and those that it does not read.
  std::vector<FileRow> kept_files;
  std::vector<FileRow> skipped_files;
};

struct DiskRow {
  uint64_t bytes = 0;
  uint64_t free_bytes = 0;
  uint64_t inodes = 0;  // 0: the file system has no fixed number
  uint64_t free_inodes = 0;
};

/// The part of the status that the running process adds (daemon/monitor.cc). A simulated node has none of it.
struct ProcessStatus {
  std::string version;
  uint64_t uptime_seconds = 0;
  uint64_t pid = 0;
  Reloads reloads;
  std::string data_level;                      // base/data_level.h; empty: the node has not opened its data
  std::vector<std::string> awaiting_finalize;  // repairs and features that need a higher level
  std::vector<std::string> notices;            // advice that is no alarm
  std::optional<Numbers> fleet;
  Numbers network;                                      // of the event plane's loop
  std::map<std::string, WallTime> certificates_expire;  // by file
  // Only metrics:
  std::vector<double> worker_lag_seconds;  // by worker
  bool clock_synchronized = false;
};

struct Status {
  std::string node;
  std::string site;
  std::string node_id;
  WallTime now{};
  std::vector<RouteRow> routes;
  std::vector<UpstreamRow> upstreams;
  std::vector<SpoolRow> spool;
  std::vector<DeadLetterRow> dead_letters;
  uint64_t mask_overruns = 0;  // of the agent and all inputs
  std::optional<AgentRow> agent;
  std::vector<InputRow> inputs;
  std::optional<Numbers> receiver;
  std::vector<GapRow> gaps;  // the latest ones since the start
  std::optional<TablesRow> tables;
  std::optional<FilesRow> files;
  std::optional<Numbers> mqtt;
  std::optional<ClusterView> cluster;
  std::map<std::string, DiskRow> disks;  // by directory
  std::vector<HistogramRow> histograms;
  std::vector<Alarm> alarms;
  std::vector<LossRow> lost;  // since the data directory was made
  DropTotals ledger;
  ProcessStatus process;
};

std::string to_json(const Status& status);

inline constexpr std::string_view kStatusPath = "/api/v5/status";

/// Returns the status as text for a terminal. Takes the JSON document, so that an older command line can show the
/// document of a newer daemon. `zeros`: also counters that are 0. Errors: admin.malformed.
Result<std::string> to_text(std::string_view json, bool zeros = false);

namespace errors {
inline constexpr ErrorCode malformed{"admin.malformed"};
}

}  // namespace ph::admin
