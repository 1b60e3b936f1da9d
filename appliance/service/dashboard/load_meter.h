// LoadMeter: turns the counters of routes into the load of a node. An event counts once, whatever its input and the
// number of its targets. Pure.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "service/admin/status.h"
#include "service/dashboard/history.h"

namespace ph::dashboard {

class LoadMeter {
 public:
  /// A minute of reports. Over less time, a sender of batches would show a rate of 0 while its events flow.
  static constexpr size_t kSamplesInRate = 12;

  /// Returns the load since the last call, without that of gateways. Reads only `routes` and `upstreams` of the status.
  /// `peers`: the other nodes of the cluster. The events of a route to them count there.
  Load sample(const admin::Status& status, const std::set<std::string>& peers, Instant now);
  /// Omits the time until the next sample: an input or target that returns brings the counts of its whole past.
  void note_reload() { sampled_.reset(); }
  /// Returns the events in a second, over the last samples.
  double events_rate() const;

 private:
  struct Route {
    uint64_t events = 0;
    uint64_t waiting_bytes = 0;
    bool counts_at_peer = false;
  };
  std::map<std::string, Route> routes_;
  std::optional<Instant> sampled_;
  std::deque<Load> recent_;
};

}  // namespace ph::dashboard
