#include "service/admin/prometheus.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "base/utf8.h"

namespace ph::admin {
namespace {

constexpr MetricFamily kBuildInfo{"build_info", "Version of the program."};
constexpr MetricFamily kStartTime{"start_time_seconds", "Unix time of the start."};
constexpr MetricFamily kAwaitingFinalize{"upgrade_awaiting_finalize", "Changes that wait for a higher data level."};
constexpr MetricFamily kReloads{"configuration_reloads_total", "Changed configurations that were applied or refused."};
constexpr MetricFamily kReloadFailed{"configuration_reload_failed",
                                     "1 if the latest changed configuration was refused."};
constexpr MetricFamily kAlarms{"alarms", "Active alarms."};
constexpr MetricFamily kUnresolvedLoss{"unresolved_loss",
                                       "Lost data that no operator has resolved, by alarm and unit."};
constexpr MetricFamily kDiskFree{"disk_free_bytes", "Free space of the file system."};
constexpr MetricFamily kDiskSize{"disk_size_bytes", "Size of the file system."};
constexpr MetricFamily kDiskInodes{"disk_inodes", "Inodes of the file system, if it has a fixed number."};
constexpr MetricFamily kDiskFreeInodes{"disk_free_inodes", "Free inodes of such a file system."};
constexpr MetricFamily kCertificate{"certificate_expiry_timestamp_seconds",
                                    "Unix time at which the certificate expires."};
constexpr MetricFamily kLag{"route_lag_seconds", "Age of the oldest event that is not delivered."};
constexpr MetricFamily kDrain{"route_drain_seconds", "Time until all events are delivered, at the present rate."};
constexpr MetricFamily kReceiverUp{"upstream_receiver_up", "1 if the receiver is connected and accepts events."};
constexpr MetricFamily kReceiverPaused{"upstream_paused", "1 if the receiver accepts no events of some streams."};
constexpr MetricFamily kFilters{"upstream_wanted_filters", "Topic filters that the remote site subscribes to."};
constexpr MetricFamily kClock{"clock_synchronized", "1 if the clock is synchronized with a time server."};
constexpr MetricFamily kWorkerLag{"worker_lag_seconds", "Time until a broker worker begins a new task."};
constexpr MetricFamily kDeadLetters{"dead_letters", "Dead letters that wait for an operator."};
constexpr MetricFamily kDeadLetterEvents{"dead_letter_events", "Events in dead letters that wait for an operator."};
constexpr MetricFamily kMaskOverruns{
    "mask_overruns_total", "Events whose end was redacted because a redaction filter reached its scan limit."};

/// Collects samples by family, because all samples of a family must be in one block.
class Families {
 public:
  /// Adds a family that may have no samples now.
  void declare(const MetricFamily& family) { families_.try_emplace(family.name, Entry{family, {}}); }
  template <class Value>
  void add(const MetricFamily& family, const Labels& labels, Value value) {
    std::string& samples = families_.try_emplace(family.name, Entry{family, {}}).first->second.samples;
    samples += fmt::format("posthouse_{}", family.name);
    char before = '{';
    for (const auto& [name, text] : labels) {
      samples += fmt::format("{}{}=\"{}\"", before, name, escaped_label(text));
      before = ',';
    }
    samples += fmt::format("{} {}\n", before == ',' ? "}" : "", value);
  }
  void add(const Numbers& numbers, const Labels& shared = {}) {
    for (const Number& n : numbers) {
      if (n.family == kStatusOnly) continue;
      Labels labels = shared;
      labels.insert(labels.end(), n.labels.begin(), n.labels.end());
      add(n.family, labels, n.value);
    }
  }
  void add(const HistogramRow& row) {
    Entry& entry = families_.try_emplace(row.family.name, Entry{row.family, {}}).first->second;
    entry.histogram = true;
    std::string labels;
    for (const auto& [name, text] : row.labels) labels += fmt::format("{}=\"{}\",", name, escaped_label(text));
    const auto& counts = row.values.counts();
    uint64_t below = 0;
    for (size_t i = 0; i < counts.size(); ++i) {
      below += counts[i];
      const std::string bound =
          i < DurationHistogram::kBounds.size() ? fmt::format("{}", DurationHistogram::kBounds[i]) : "+Inf";
      entry.samples += fmt::format("posthouse_{}_bucket{{{}le=\"{}\"}} {}\n", row.family.name, labels, bound, below);
    }
    if (!labels.empty()) labels = "{" + labels.substr(0, labels.size() - 1) + "}";
    entry.samples += fmt::format("posthouse_{0}_sum{1} {2}\nposthouse_{0}_count{1} {3}\n", row.family.name, labels,
                                 row.values.sum(), below);
  }
  std::string text() const {
    std::string out;
    for (const auto& [name, entry] : families_)
      out += fmt::format("# HELP posthouse_{0} {1}\n# TYPE posthouse_{0} {2}\n{3}", name, entry.family.help,
                         entry.histogram          ? "histogram"
                         : entry.family.counter() ? "counter"
                                                  : "gauge",
                         entry.samples);
    return out;
  }

 private:
  struct Entry {
    MetricFamily family;
    std::string samples;
    bool histogram = false;
  };
  std::map<std::string_view, Entry> families_;
};

void add_routes(const Status& s, Families& to) {
  for (const RouteRow& row : s.routes) {
    const Labels labels = {{"route", row.route}, {"target", row.target}};
    Numbers numbers;
    append(numbers, row.counters);
    to.add(numbers, labels);
    to.add(kLag, labels, lag_seconds(row, s.now));
    if (row.drain_seconds) to.add(kDrain, labels, *row.drain_seconds);
  }
}

void add_upstreams(const Status& s, Families& to) {
  for (const UpstreamRow& row : s.upstreams) {
    const Labels labels = {{"upstream", row.name}};
    to.add(row.numbers, labels);
    if (row.wanted_filters) to.add(kFilters, labels, *row.wanted_filters);
    for (const ReceiverRow& receiver : row.receivers) {
      const Labels of_receiver = {{"upstream", row.name}, {"receiver", receiver.address}};
      to.add(receiver.numbers, of_receiver);
      to.add(kReceiverPaused, of_receiver, receiver.pause_reason.empty() ? 0 : 1);
      to.add(kReceiverUp, of_receiver, receiver.state == "ready" ? 1 : 0);
    }
  }
}

void add_files(const FilesRow& files, Families& to) {
  static constexpr MetricFamily kBytes{"consumer_lag_bytes", "Size of the events that a consumer has not confirmed."};
  static constexpr MetricFamily kSeconds{"consumer_lag_seconds", "Age of the oldest chunk with such events."};
  static constexpr MetricFamily kMissed{"consumer_missed_bytes_total",
                                        "Size of the events that retention deleted before a consumer confirmed them."};
  to.add(files.numbers);
  for (const MetricFamily& family : {kBytes, kSeconds, kMissed}) to.declare(family);
  for (const ConsumerRow& row : files.consumers) {
    const Labels labels = {{"category", row.category}, {"consumer", row.name}};
    to.add(kBytes, labels, row.lag_bytes);
    to.add(kSeconds, labels, row.lag_seconds);
    to.add(kMissed, labels, row.missed_bytes);
  }
}

void add_membership(const port::MembershipView& view, Families& to) {
  static constexpr MetricFamily kRefused{"cluster_admissions_refused_total",
                                         "Refused requests for admission and refused etcd connections."};
  static constexpr MetricFamily kLeader{"etcd_leader", "1 if the etcd member of this core is the leader."};
  static constexpr MetricFamily kRestarts{"etcd_restarts_total", "Unexpected ends of the etcd process."};
  static constexpr MetricFamily kDatabase{"etcd_database_bytes", "Size of the database of the etcd member."};
  to.add(kRefused, {}, view.refused);
  if (!view.etcd) return;
  to.add(kLeader, {}, view.etcd->leader ? 1 : 0);
  to.add(kRestarts, {}, view.etcd->restarts);
  to.add(kDatabase, {}, view.etcd->database_bytes);
}

void add_cluster(const std::optional<ClusterView>& view, Families& to) {
  using cluster::PeerState;
  using Seconds = std::chrono::duration<double>;
  static constexpr MetricFamily kNodes{"cluster_nodes", "Nodes of the cluster by their state, including this one."};
  static constexpr MetricFamily kReady{"cluster_ready",
                                       "1 if the node has the routes of its peers and accepts clients."};
  static constexpr MetricFamily kRoutes{"cluster_routes", "Rows of a node in the routing table."};
  static constexpr MetricFamily kUp{"cluster_peer_up", "1 if the connections to the peer work in both directions."};
  static constexpr MetricFamily kInSync{"cluster_peer_in_sync",
                                        "1 if the peer is up with the same routes and retained messages."};
  static constexpr MetricFamily kFull{"cluster_peer_spool_full",
                                      "1 if messages for the peer's durable sessions are refused."};
  static constexpr MetricFamily kRoundTrip{"cluster_peer_round_trip_seconds", "Round trip of the last heartbeat."};
  static constexpr MetricFamily kOffset{"cluster_peer_clock_offset_seconds",
                                        "Clock of the peer minus that of this node."};
  if (!view) return;
  for (const PeerState state : {PeerState::up, PeerState::suspect, PeerState::down, PeerState::unknown})
    to.add(kNodes, {{"state", std::string(cluster::state_name(state))}},
           std::ranges::count(view->peers, state, &PeerView::state) + (state == PeerState::up ? 1 : 0));
  add_membership(view->membership, to);
  to.add(kReady, {}, view->ready ? 1 : 0);
  to.add(kRoutes, {{"node", view->node}}, view->rows.routes);
  Numbers counters;
  append(counters, view->numbers);
  for (const PeerView& p : view->peers) {
    const Labels labels = {{"peer", p.name}};
    append(counters, p.numbers, labels);
    to.add(kRoutes, {{"node", p.name}}, p.rows.routes);
    to.add(kUp, labels, p.up() ? 1 : 0);
    to.add(kInSync, labels, p.in_sync ? 1 : 0);
    to.add(kFull, labels, p.spool_full ? 1 : 0);
    if (!p.up()) continue;
    to.add(kRoundTrip, labels, Seconds(p.round_trip).count());
    to.add(kOffset, labels, Seconds(p.clock_offset).count());
  }
  to.add(counters);
}

}  // namespace

std::string escaped_label(std::string_view value) {
  constexpr std::string_view kReplacement = "\xEF\xBF\xBD";
  std::string out;
  while (!value.empty()) {
    const std::string_view character = value.substr(0, first_character(value).size);
    if (character.empty())
      out += fmt::format("{}{:02X}", kReplacement, static_cast<uint8_t>(value.front()));
    else if (character == kReplacement)
      out.append(kReplacement).append(kReplacement);
    else if (character == "\n")
      out += "\\n";
    else if (character == "\\" || character == "\"")
      out.append("\\").append(character);
    else
      out += character;
    value.remove_prefix(std::max<size_t>(character.size(), 1));
  }
  return out;
}

std::string to_prometheus(const Status& s) {
  Families out;
  out.add(kBuildInfo, {{"version", s.process.version}}, 1);
  out.add(kStartTime, {}, to_unix_ms(s.now) / 1000 - static_cast<int64_t>(s.process.uptime_seconds));
  if (!s.process.data_level.empty())
    out.add(kAwaitingFinalize, {{"level", s.process.data_level}}, s.process.awaiting_finalize.size());
  out.add(kReloads, {}, s.process.reloads.reloads);
  out.add(kReloadFailed, {}, s.process.reloads.error.empty() ? 0 : 1);
  for (const MetricFamily& family : {kAlarms, kUnresolvedLoss, kDrain, kDeadLetters, kDeadLetterEvents, kCertificate})
    out.declare(family);
  std::map<std::string, uint64_t> alarms;
  for (const Alarm& alarm : s.alarms) ++alarms[alarm.code];
  for (const auto& [code, count] : alarms)
    out.add(kAlarms, {{"code", code}, {"severity", std::string(name(severity_of(code)))}}, count);
  for (const LossRow& row : s.lost)
    if (!row.resolved)
      out.add(kUnresolvedLoss, {{"code", row.code}, {"about", row.about}, {"unit", row.unit}}, row.amount);
  add_routes(s, out);
  add_upstreams(s, out);
  add_cluster(s.cluster, out);
  for (const InputRow& row : s.inputs) out.add(row.numbers, {{"input", row.name}});
  for (const SpoolRow& row : s.spool) out.add(row.numbers, {{"route", row.route}});
  for (const DeadLetterRow& row : s.dead_letters) {
    out.add(row.numbers, {{"route", row.route}});
    out.add(kDeadLetters, {{"route", row.route}}, row.letters);
    out.add(kDeadLetterEvents, {{"route", row.route}}, row.waiting_events);
  }
  out.add(kMaskOverruns, {}, s.mask_overruns);
  if (s.agent) out.add(s.agent->numbers);
  for (const auto* section : {&s.receiver, &s.process.fleet, &s.mqtt})
    if (*section) out.add(**section);
  if (s.files) add_files(*s.files, out);
  if (s.tables) out.add(s.tables->numbers);
  for (const auto& [path, disk] : s.disks) {
    out.add(kDiskFree, {{"path", path}}, disk.free_bytes);
    out.add(kDiskSize, {{"path", path}}, disk.bytes);
    if (disk.inodes == 0) continue;
    out.add(kDiskInodes, {{"path", path}}, disk.inodes);
    out.add(kDiskFreeInodes, {{"path", path}}, disk.free_inodes);
  }
  for (const auto& [path, at] : s.process.certificates_expire)
    out.add(kCertificate, {{"path", path}}, to_unix_ms(at) / 1000);
  out.add(s.process.network);
  out.add(kClock, {}, s.process.clock_synchronized ? 1 : 0);
  for (size_t i = 0; i < s.process.worker_lag_seconds.size(); ++i)
    out.add(kWorkerLag, {{"worker", std::to_string(i)}}, s.process.worker_lag_seconds[i]);
  for (const HistogramRow& row : s.histograms) out.add(row);
  return out.text();
}

}  // namespace ph::admin
