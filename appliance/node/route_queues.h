// RouteQueues: the queues of a node's routes on disk: one segment log for each route, with one source for each target.
// Also the logs of events that an operator retries from the dead letters, and the logs of removed routes that targets
// of other routes still read. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "core/settings/settings.h"
#include "node/ports.h"
#include "node/storage.h"
#include "store/spool/orphans.h"
#include "store/spool/parking_source.h"
#include "store/spool/segment_log.h"

namespace ph::tally {
class Books;
}

namespace ph::node {

/// Returns true if the target is an upstream that balances lines by a hash.
bool hashes_lines(const settings::Settings& settings, const std::string& target);

struct RouteQueue {
  std::unique_ptr<spool::SegmentLog> log;  // null: the route needs none
  std::unique_ptr<spool::LogRetention> retention;
  std::vector<std::unique_ptr<spool::ParkingSource>> sources;  // one for each target
  uint64_t bytes_max = 0;                                      // 0: no limit
  std::vector<spool::ParkingSource*> blocking;                 // sources whose backlog stops intake at bytes_max
  mutable bool was_full = false;
  /// Returns whether intake must wait: from bytes_max on, until an eighth of it is free again.
  bool full() const;
  /// Returns true if a target that applies backpressure has parked events.
  bool has_parked() const;
  /// Returns whether events of this category, or for MQTT of this topic, must wait, because such events are parked.
  bool parked_full(ByteView category, ByteView topic, const commit::DiskReserve& disk) const;
};

/// A log with one target: dead letters that an operator retries and events of a failed node, which the other targets of
/// the route must not get again; or messages that an upstream received from its broker.
struct RetryQueue {
  std::string route;
  std::string target;
  std::unique_ptr<spool::SegmentLog> log;
  std::unique_ptr<spool::LogRetention> retention;
  std::unique_ptr<spool::ParkingSource> source;
};

class RouteQueues {
 public:
  /// Errors: of the store, file.*, spool.newer_version.
  static Result<std::unique_ptr<RouteQueues>> open(const settings::Settings& settings, const Ports& ports,
                                                   Storage& storage, tally::Books& books, bool files_on_share);
  /// Makes an object without queues, which uses no disk.
  RouteQueues(const settings::Settings& settings, const Ports& ports, Storage& storage);

  /// In the order of the configured routes.
  const std::vector<RouteQueue>& routes() const { return routes_; }
  const std::vector<RetryQueue>& retries() const { return retries_; }
  /// Messages that MQTT upstreams received. Their route is relay::received_name() of the upstream.
  const std::vector<RetryQueue>& received() const { return received_; }
  /// Logs of routes that are no longer configured.
  const std::vector<RouteQueue>& moved() const { return moved_; }
  /// Events without a reader, as of the start.
  const std::vector<spool::Orphan>& orphans() const { return orphans_; }

  /// All logs.
  std::vector<spool::SegmentLog*> logs() const;
  std::vector<spool::ParkingSource*> sources() const;
  /// Returns the sources without those of empty retry logs, whose cursors have nothing to write.
  std::vector<spool::ParkingSource*> used_sources() const;
  /// Both return null if the target is not configured.
  const RetryQueue* retry_queue(const std::string& route, const std::string& target) const;
  spool::SegmentLog* retry_log(const std::string& route, const std::string& target) const;
  /// Calls `reached` with a log's name and a range of its records that are durable at the end of every path: at once
  /// for the known ones, and whenever further ones are.
  void on_far(const std::function<void(const std::string& log, link::Range records)>& reached) const;

  /// Returns true while the route may have dead letters, or retried ones that are not at the end of their path.
  bool letters_wait(const std::string& route) const;

  /// Runs when an event among these records of a log has become a dead letter.
  std::function<void(const std::string& log, link::Range records, const port::DeadLetter&)> on_letter =
      [](const std::string&, link::Range, const port::DeadLetter&) {};
  /// Runs when a log has got further spare copies.
  std::function<void()> on_spare = [] {};
  /// Lowers the size of new segments, because spare copies are freed by whole segments.
  uint64_t segment_limit = UINT64_MAX;

 private:
  Result<> open_route(const settings::Route& route);
  Result<> open_retry(const std::string& route, const std::string& target, bool wants_far);
  Result<> open_received(const settings::Upstream& upstream);
  Result<RetryQueue> open_queue(const std::string& log, spool::SegmentLogOptions options, const std::string& route,
                                const std::string& target, bool wants_far);
  Result<> open_moved();
  Result<> remove_delivered();
  Result<std::unique_ptr<spool::SegmentLog>> open_log(const std::string& name, spool::SegmentLogOptions options = {});
  Result<std::unique_ptr<spool::ParkingSource>> open_source(spool::LogSourceOptions options, spool::SegmentLog& log,
                                                            spool::LogRetention& retention);
  spool::ParkingContext parking_context(const spool::LogSourceOptions& options, spool::SegmentLog& log,
                                        spool::LogRetention& retention);
  Result<bool> needs_log(const settings::Route& route) const;
  bool wants_far(const settings::Route& route) const;

  const settings::Settings& settings_;
  const Ports& ports_;
  Storage& storage_;
  bool files_on_share_ = false;
  tally::Books* books_ = nullptr;  // null: there are no queues
  const std::string directory_;
  const bool has_link_;                                    // peers may ask when their events reached the end
  std::map<std::string, std::vector<std::string>> known_;  // targets by log
  std::vector<RouteQueue> routes_;
  std::vector<RetryQueue> retries_;
  std::vector<RetryQueue> received_;
  std::vector<RouteQueue> moved_;
  std::vector<spool::Orphan> orphans_;
};

}  // namespace ph::node
